# A peer on every node. An init container generates its configuration from the node's labels.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: p2pnfs-peer
  namespace: p2pnfs
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: p2pnfs-peer
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: p2pnfs-peer
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2pnfs-peer}
subjects:
  - {kind: ServiceAccount, name: p2pnfs-peer, namespace: p2pnfs}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: p2pnfs-peer
  namespace: p2pnfs
data:
  configure.sh: |
    # Writes /run/p2pnfs/peer.yml and the key for the user that the peer runs as.
    set -eu
    account=/var/run/secrets/kubernetes.io/serviceaccount
    node=$(curl --fail --silent --show-error --retry 10 --retry-connrefused \
      --cacert "$account/ca.crt" --header "Authorization: Bearer $(cat "$account/token")" \
      "https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/nodes/$NODE_NAME")
    # The values are written as JSON, so that YAML cannot misinterpret a label.
    label() { printf '%s' "$node" | jq --arg name "$1" '.metadata.labels[$name]'; }
    case $HOST_IP in
      *:*) any='[::]' host="[$HOST_IP]" ;;
      *) any=0.0.0.0 host=$HOST_IP ;;
    esac
    cat >/run/p2pnfs/peer.yml <<YAML
    role: peer
    mds: $MDS_HOST:2049
    listen: "$any:2050"
    advertise: "$HOST_IP"
    cache: {path: /var/cache/p2pnfs/blocks, bytes: $CACHE_BYTES}
    locality: {zone: $(label topology.kubernetes.io/zone), rack: $(label p2pnfs/rack), node: "$NODE_NAME"}
    gossip: {key_file: /run/p2pnfs/key}
    admin: {metrics_listen: "$host:9700"}
    log_format: json
    YAML
    install -m 0600 -o p2pnfs /secret/key /run/p2pnfs/key
    install -d -m 0700 -o p2pnfs /var/cache/p2pnfs/blocks
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2pnfs-peer
  namespace: p2pnfs
spec:
  selector:
    matchLabels: {app: p2pnfs-peer}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 5%}
  template:
    metadata:
      labels: {app: p2pnfs-peer}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9700"
    spec:
      serviceAccountName: p2pnfs-peer
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 30
      priorityClassName: system-node-critical
      tolerations: [{operator: Exists}]
      initContainers:
        - name: configure
          image: p2pnfs:latest
          command: [sh, /scripts/configure.sh]
          securityContext: {runAsUser: 0}
          env:
            - name: MDS_HOST
              value: p2pnfs-mds.p2pnfs.svc
            - name: CACHE_BYTES
              value: 100GiB
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: secret, mountPath: /secret}
            - {name: run, mountPath: /run/p2pnfs}
            - {name: cache, mountPath: /var/cache/p2pnfs}
      containers:
        - name: peer
          image: p2pnfs:latest
          args: [--config, /run/p2pnfs/peer.yml]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          ports:
            - {name: nfs, containerPort: 2050}
            - {name: gossip, containerPort: 7946, protocol: UDP}
            - {name: metrics, containerPort: 9700}
          # Liveness must not depend on the metadata server, because restarting the peer would not help.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            initialDelaySeconds: 20
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          resources:
            requests: {cpu: 200m, memory: 768Mi}
          volumeMounts:
            - {name: run, mountPath: /run/p2pnfs}
            - {name: cache, mountPath: /var/cache/p2pnfs}
      volumes:
        - name: scripts
          configMap: {name: p2pnfs-peer}
        - name: secret
          secret: {secretName: p2pnfs-key}
        - name: run
          emptyDir: {medium: Memory}
        - name: cache
          hostPath: {path: /var/cache/p2pnfs, type: DirectoryOrCreate}
