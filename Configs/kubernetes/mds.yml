# The metadata server, its volumes, and the Service through which nodes and peers reach it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: p2pnfs-mds
  namespace: p2pnfs
data:
  mds.yml: |
    role: mds
    listen: 0.0.0.0:2049
    exports:
      - path: /export
        pseudo: /
        # The addresses of the nodes, whose kernels mount and on which the peers run. Narrow this
        # to your node network: root in any pod that these ranges cover can claim any user.
        clients: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16]
    state_dir: /var/lib/p2pnfs/state
    gossip:
      listen: 0.0.0.0:7946
      key_file: /run/p2pnfs/key
    admin:
      # For the kubelet's probes and Prometheus. The API itself stays on loopback.
      metrics_listen: 0.0.0.0:9700
      token_file: /run/p2pnfs/token
    log_format: json
---
apiVersion: v1
kind: Service
metadata:
  name: p2pnfs-mds
  namespace: p2pnfs
spec:
  selector: {app: p2pnfs-mds}
  ports:
    - {name: nfs, port: 2049}
    - {name: gossip, port: 7946, protocol: UDP}
    - {name: metrics, port: 9700}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: p2pnfs-mds
  namespace: p2pnfs
spec:
  # Do not raise this: two servers with the same state would grant conflicting locks.
  replicas: 1
  serviceName: p2pnfs-mds
  selector:
    matchLabels: {app: p2pnfs-mds}
  template:
    metadata:
      labels: {app: p2pnfs-mds}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9700"
    spec:
      terminationGracePeriodSeconds: 30
      initContainers:
        # Secret volumes are group-readable, which the daemon rejects for a key file.
        - name: key
          image: p2pnfs:latest
          command: [install, -m, "0600", /secret/key, /secret/token, /run/p2pnfs]
          securityContext: {runAsUser: 0}
          volumeMounts:
            - {name: secret, mountPath: /secret}
            - {name: run, mountPath: /run/p2pnfs}
      containers:
        - name: mds
          image: p2pnfs:latest
          args: [--config, /etc/p2pnfs/mds.yml]
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add:
                - DAC_READ_SEARCH
                - SETUID
                - SETGID
                - DAC_OVERRIDE
                - FOWNER
                - CHOWN
                - FSETID
                - MKNOD
                - LEASE
          ports:
            - {name: nfs, containerPort: 2049}
            - {name: gossip, containerPort: 7946, protocol: UDP}
            - {name: metrics, containerPort: 9700}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          resources:
            requests: {cpu: "2", memory: 2Gi}
          volumeMounts:
            - {name: config, mountPath: /etc/p2pnfs}
            - {name: run, mountPath: /run/p2pnfs}
            - {name: state, mountPath: /var/lib/p2pnfs}
            - {name: export, mountPath: /export}
      volumes:
        - name: config
          configMap: {name: p2pnfs-mds}
        - name: secret
          secret: {secretName: p2pnfs-key}
        - name: run
          emptyDir: {medium: Memory}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
    - metadata: {name: export}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Ti}}
