{{- $name := include "p2pnfs.name" . }}
{{- $peer := .Values.peer }}
{{- $mdsAddress := printf "$(%s_MDS_SERVICE_HOST)" (upper $name | replace "-" "_") }}
{{- $krb5Conf := get .Values.kerberos.files "krb5.conf" }}
{{- /* The pods of a DaemonSet all have the same requests, so each size of node needs its own. */}}
{{- range $sizeName, $size := $peer.sizes }}
{{- with $ }}
{{- $isLarge := eq $sizeName "large" }}
{{- $labels := print (include "p2pnfs.podLabels" (list . "peer")) "\np2pnfs/size: " $sizeName }}
{{- $nodes := list (dict "key" "kubernetes.io/os" "operator" "In" "values" (list "linux")) }}
{{- $nodes = append $nodes (merge (dict "operator" (ternary "In" "NotIn" $isLarge)) $peer.largeNodes) }}
{{- if not $peer.runOnControlPlane }}
{{- $nodes = append $nodes (dict "key" "node-role.kubernetes.io/control-plane" "operator" "DoesNotExist") }}
{{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "p2pnfs.metadata" (list . (ternary "-peer-large" "-peer" $isLarge)) }}
spec:
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  {{- include "p2pnfs.updateStrategy" $peer.updateStrategy | nindent 2 }}
  template:
    metadata:
      labels:
        {{- merge (fromYaml $labels) $peer.podLabels | toYaml | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: peer
        {{- with $krb5Conf }}
        checksum/etc: {{ sha256sum . }}
        {{- end }}
        {{- with $peer.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}-peer
      automountServiceAccountToken: false
      enableServiceLinks: true
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      priorityClassName: {{ quote $peer.priorityClassName }}
      # The MDS matches a node's kernel with its peer by their common address.
      hostNetwork: true
      {{- if .Values.kerberos.peerKeytabHostPath }}
      # The peer's key must match its reverse name. The cluster's DNS would return a Service's name.
      dnsPolicy: Default
      {{- else }}
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      securityContext: {{ merge (dict "fsGroup" 990) $peer.podSecurityContext | toJson }}
      nodeSelector: {{ toJson $peer.nodeSelector }}
      tolerations:
        - {key: {{ quote $peer.startupTaint.key }}, operator: Exists}
        {{- range $peer.tolerations }}
        - {{ toJson . }}
        {{- end }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              {{- if .Values.mds.hostNetwork }}
              {{- range $key, $value := .Values.mds.nodeSelector }}
              - matchExpressions: {{ append $nodes (dict "key" $key "operator" "NotIn" "values" (list $value)) | toJson }}
              {{- end }}
              {{- else }}
              - matchExpressions: {{ toJson $nodes }}
              {{- end }}
      initContainers:
        - name: configure
          {{- include "p2pnfs.container" (list . 0 (list "CHOWN" "FOWNER")) | nindent 10 }}
          command: [sh, /run/scripts/configure.sh]
          env:
            {{- include "p2pnfs.scriptEnvironment" $peer.ports.metrics | nindent 12 }}
            # Peers do not use the cluster's DNS, whose pods may be waiting for the start-up taint.
            - {name: MDS_IP, value: {{ quote $mdsAddress }}}
            - {name: NFS_PORT, value: {{ quote $peer.ports.nfs }}}
            - {name: ZONE_LABEL, value: {{ quote $peer.zoneLabel }}}
            - {name: RACK_LABEL, value: {{ quote $peer.rackLabel }}}
            - name: CONFIG
              value: {{ include "p2pnfs.sizedPeerConfig" (list . $size) | quote }}
          resources: {{ toJson .Values.scriptResources }}
          volumeMounts:
            {{- include "p2pnfs.scriptMounts" . | nindent 12 }}
            - {name: config, mountPath: /etc/p2pnfs}
            - {name: cache, mountPath: /var/cache/p2pnfs}
            - {name: runtime, mountPath: /run/peer}
        {{- if $peer.protectMountPort }}
        - name: protect-mount-port
          {{- include "p2pnfs.container" (list . 0 (list "NET_ADMIN")) | nindent 10 }}
          # If the kernel lacks nftables, the peer runs anyway, but accepts no mounts.
          command: [sh, -c, "/usr/sbin/nft -f /run/scripts/mount-port.nft && /usr/sbin/nft -f /run/scripts/spare-port.nft || true"]
          resources: {{ toJson .Values.scriptResources }}
          volumeMounts:
            - {name: scripts, mountPath: /run/scripts, readOnly: true}
        {{- end }}
      containers:
        - name: peer
          {{- include "p2pnfs.peerContainer" . | nindent 10 }}
          args: [--config, /etc/p2pnfs/peer.yml, --auto-reload]
          env:
            - {name: RUNTIME_DIRECTORY, value: /run/peer}
            {{- if not $peer.protectMountPort }}
            - {name: P2PNFSD_PORT_PROTECTED, value: "1"}
            {{- end }}
          # A replaced pod must not wait for the node's mounts, which its successor serves. If
          # systemd stops the container at shutdown, this hook does not run and the peer waits.
          lifecycle:
            preStop: {exec: {command: [sh, -c, kill -INT 1]}}
          ports:
            - {name: nfs, containerPort: {{ $peer.ports.nfs }}}
            - {name: gossip, containerPort: {{ $peer.ports.gossip }}, protocol: UDP}
            - {name: metrics, containerPort: {{ $peer.ports.metrics }}}
          # The pod is ready once it has registered, however long that takes. A readiness probe
          # would fail on all nodes while the MDS restarts, and an update replaces all unready pods
          # at the same time.
          startupProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1000000
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ $peer.resources | default $size.resources | toJson }}
          volumeMounts:
            - {name: config, mountPath: /etc/p2pnfs, readOnly: true}
            - {name: secret, mountPath: /run/p2pnfs, readOnly: true}
            - {name: cache, mountPath: /var/cache/p2pnfs}
            - {name: runtime, mountPath: /run/peer}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.kerberos.peerKeytabHostPath }}
            - {name: keytab, mountPath: /run/kerberos, readOnly: true}
            {{- end }}
            {{- if $krb5Conf }}
            - {name: etc, mountPath: /etc/krb5.conf, subPath: krb5.conf, readOnly: true}
            {{- end }}
        {{- if $peer.readAheadKiB }}
        - name: read-ahead
          {{- include "p2pnfs.container" (list . 0) | nindent 10 }}
          # If the node forbids this, as SELinux may, the error is logged and the peer runs anyway.
          command: [sh, /run/scripts/read-ahead.sh, --watch, {{ quote $peer.readAheadKiB }}, {{ quote $mdsAddress }}]
          env: [{name: BDI_DIRECTORY, value: /run/bdi}]
          resources: {{ toJson .Values.scriptResources }}
          volumeMounts:
            - {name: scripts, mountPath: /run/scripts, readOnly: true}
            - {name: bdi, mountPath: /run/bdi}
        {{- end }}
        {{- if $peer.startupTaint.enabled }}
        - name: untaint
          {{- include "p2pnfs.container" (list . 990) | nindent 10 }}
          command: [sh, /run/scripts/untaint.sh]
          env:
            {{- include "p2pnfs.scriptEnvironment" $peer.ports.metrics | nindent 12 }}
            - {name: TAINT, value: {{ quote $peer.startupTaint.key }}}
          resources: {{ toJson .Values.scriptResources }}
          volumeMounts:
            {{- include "p2pnfs.scriptMounts" . | nindent 12 }}
        {{- end }}
      volumes:
        {{- include "p2pnfs.scriptVolumes" . | nindent 8 }}
        - {name: config, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - name: secret
          secret:
            secretName: {{ include "p2pnfs.secretName" (list . "key") | quote }}
            defaultMode: 288  # 0440
            items: [{key: key, path: key}]
        - name: cache
          hostPath: {path: {{ quote $peer.cacheHostPath }}, type: DirectoryOrCreate}
        # The record of the node's mounts outlives the pod, and ends with them at a reboot.
        - name: runtime
          hostPath: {path: /run/{{ include "p2pnfs.globalName" . }}, type: DirectoryOrCreate}
        {{- if $peer.readAheadKiB }}
        - {name: bdi, hostPath: {path: /sys/devices/virtual/bdi}}
        {{- end }}
        {{- with .Values.kerberos.peerKeytabHostPath }}
        # With a directory, the peer starts without a keytab, and sees one that is replaced.
        - name: keytab
          hostPath: {path: {{ quote . }}, type: DirectoryOrCreate}
        {{- end }}
        {{- if $krb5Conf }}
        - name: etc
          configMap: {name: {{ $name }}-etc}
        {{- end }}
{{- end }}
{{- end }}
