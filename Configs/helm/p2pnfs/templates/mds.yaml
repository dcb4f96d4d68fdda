{{- $name := print (include "p2pnfs.name" .) "-mds" }}
{{- $mds := .Values.mds }}
{{- $labels := include "p2pnfs.podLabels" (list . "mds") }}
{{- $kerberos := .Values.kerberos }}
{{- $etc := deepCopy $kerberos.files }}
{{- if $kerberos.sssdHostPath }}
{{- $_ := set $etc "nsswitch.conf" "hosts: files dns\npasswd: files sss\ngroup: files sss\n" }}
{{- end }}
{{- $capabilities := list "DAC_READ_SEARCH" "SETUID" "SETGID" "DAC_OVERRIDE" "FOWNER" "CHOWN" "FSETID" "MKNOD" "LEASE" }}
{{- $volumes := dict }}
{{- range $export, $value := .Values.exports }}
{{- if $value.filer }}
{{- /* Most filers admit only source ports below 1024. */}}
{{- $capabilities = append $capabilities "NET_BIND_SERVICE" | uniq }}
{{- else }}
{{- $_ := set $volumes $export $value }}
{{- end }}
{{- end }}
{{- $config := mergeOverwrite (include "p2pnfs.mdsConfig" . | fromYaml) $mds.config -}}
apiVersion: v1
kind: ConfigMap
{{ include "p2pnfs.metadata" (list . "-mds") }}
data:
  mds.yml: |
    {{- toYaml $config | nindent 4 }}
{{- with $etc }}
---
apiVersion: v1
kind: ConfigMap
{{ include "p2pnfs.metadata" (list $ "-etc") }}
data:
  {{- toYaml . | nindent 2 }}
{{- end }}
---
apiVersion: v1
kind: Service
{{ include "p2pnfs.metadata" (list . "-mds") }}
spec:
  {{- with $mds.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  {{- /* With failover, files/route.sh sets the selector. */}}
  {{- if not $mds.failover.enabled }}
  selector:
    {{- $labels | nindent 4 }}
  {{- end }}
  # Clients must reclaim their state in the grace period, so they should not wait for a probe.
  publishNotReadyAddresses: true
  ports:
    - {name: nfs, port: 2049}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "p2pnfs.metadata" (list . "-mds") }}
spec:
  {{- if $mds.failover.enabled }}
  replicas: {{ $mds.failover.replicas }}
  # An update lets the grace period of one handover end before it causes the next.
  minReadySeconds: {{ $config.lease_seconds | default 20 }}
  {{- else }}
  # Never scale this: servers without an election would grant conflicting locks.
  replicas: 1
  {{- end }}
  podManagementPolicy: Parallel
  {{- include "p2pnfs.updateStrategy" $mds.updateStrategy | nindent 2 }}
  serviceName: {{ $name }}-pods
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (fromYaml $labels) $mds.podLabels | toYaml | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: mds
        # The daemon reloads the omitted keys without a restart.
        checksum/config: {{ omit $config "exports" "localities" "tls" | toJson | sha256sum }}
        {{- with $etc }}
        checksum/etc: {{ toJson . | sha256sum }}
        {{- end }}
        {{- with $mds.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      priorityClassName: {{ quote $mds.priorityClassName }}
      {{- if $mds.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      nodeSelector: {{ toJson $mds.nodeSelector }}
      {{- $tolerations := $mds.tolerations }}
      {{- if .Values.peer.startupTaint.enabled }}
      {{- /* No peer becomes ready before the MDS runs. */}}
      {{- $tolerations = append $tolerations (dict "key" .Values.peer.startupTaint.key "operator" "Exists") }}
      {{- end }}
      tolerations: {{ toJson $tolerations }}
      affinity:
        {{- if $mds.affinity }}
        {{- toYaml $mds.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- $labels | nindent 18 }}
        {{- end }}
      # This pod must have no fsGroup, which would change the group of every exported file.
      securityContext: {{ mergeOverwrite (dict "seccompProfile" $mds.seccompProfile) $mds.podSecurityContext | toJson }}
      containers:
        - name: mds
          {{- include "p2pnfs.container" (list . 0 $capabilities $mds.securityContext) | nindent 10 }}
          args: [--config, /etc/p2pnfs/mds.yml, --auto-reload]
          ports:
            - {name: nfs, containerPort: 2049}
            - {name: gossip, containerPort: 7946, protocol: UDP}
            - {name: metrics, containerPort: 9700}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            {{- if $mds.failover.enabled }}
            # A standby is ready if it can be elected.
            exec:
              command:
                - sh
                - -c
                - >-
                  curl --silent --noproxy '*' --max-time 4 http://127.0.0.1:9700/metrics |
                  grep -q '^p2pnfs_failover_etcd_reachable 1' ||
                  { echo "this MDS does not reach etcd; see its log"; exit 1; }
            {{- else }}
            httpGet: {path: /readyz, port: metrics}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson $mds.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/p2pnfs, readOnly: true}
            - {name: secret, mountPath: /run/p2pnfs, readOnly: true}
            - {name: state, mountPath: /var/lib/p2pnfs}
            - {name: tmp, mountPath: /tmp}
            {{- if $kerberos.mdsKeytabSecret }}
            - {name: keytab, mountPath: /run/kerberos, readOnly: true}
            {{- end }}
            {{- range $file, $_ := $etc }}
            - {name: etc, mountPath: /etc/{{ $file }}, subPath: {{ $file }}, readOnly: true}
            {{- end }}
            {{- if $kerberos.sssdHostPath }}
            - {name: sssd, mountPath: /var/lib/sss/pipes, readOnly: true}
            {{- end }}
            {{- if $mds.failover.enabled }}
            - {name: etcd, mountPath: /run/etcd, readOnly: true}
            {{- end }}
            {{- range $export, $value := $volumes }}
            - name: export-{{ $export }}
              mountPath: /exports/{{ $export }}
              {{- if $value.mountpoint }}
              # A subPath would look like a mounted file system even while the node has none.
              mountPropagation: HostToContainer
              {{- else if $value.subPath }}
              subPath: {{ quote $value.subPath }}
              {{- end }}
              readOnly: {{ not (or (include "p2pnfs.isWritable" $value) (ne (dig "options" "atime" "" $value) "noatime")) }}
            {{- end }}
        {{- if $mds.failover.enabled }}
        - name: route
          {{- include "p2pnfs.container" (list . 990) | nindent 10 }}
          command: [sh, /run/scripts/route.sh]
          env:
            {{- include "p2pnfs.scriptEnvironment" 9700 | nindent 12 }}
            - {name: SERVICE, value: namespaces/{{ .Release.Namespace }}/services/{{ $name }}}
          resources: {{ toJson .Values.scriptResources }}
          volumeMounts:
            {{- include "p2pnfs.scriptMounts" . | nindent 12 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secret
          projected:
            defaultMode: 256  # 0400
            sources:
              - secret: {name: {{ include "p2pnfs.secretName" (list . "key") | quote }}}
              - secret: {name: {{ include "p2pnfs.secretName" (list . "tokens") | quote }}}
        - {name: tmp, emptyDir: {}}
        {{- with $kerberos.mdsKeytabSecret }}
        - name: keytab
          secret: {secretName: {{ quote . }}, defaultMode: 256}
        {{- end }}
        {{- if $etc }}
        - name: etc
          configMap: {name: {{ include "p2pnfs.name" . }}-etc}
        {{- end }}
        {{- with $kerberos.sssdHostPath }}
        - name: sssd
          hostPath: {path: {{ quote . }}, type: Directory}
        {{- end }}
        {{- if $mds.failover.enabled }}
        - name: etcd
          secret: {secretName: {{ quote $mds.failover.tlsSecret }}, defaultMode: 256}
        {{- include "p2pnfs.scriptVolumes" . | nindent 8 }}
        {{- end }}
        {{- range $export, $value := $volumes }}
        - name: export-{{ $export }}
          {{- toYaml $value.volume | nindent 10 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $mds.state.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ $mds.state.size }}}}
{{- if $mds.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "p2pnfs.metadata" (list . "-mds") }}
spec:
  maxUnavailable: {{ $mds.podDisruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "p2pnfs.metadata" (list . "-mds") }}
spec:
  podSelector:
    matchLabels:
      {{- $labels | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Kernels and peers connect from the host network, which no pod selector matches.
    - ports: [{port: 2049, protocol: TCP}, {port: 7946, protocol: UDP}]
      from:
        {{- range .Values.clients }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
        {{- range .Values.networkPolicy.extraFrom }}
        - {{ toJson . }}
        {{- end }}
    {{- with .Values.networkPolicy.metricsFrom }}
    - ports: [{port: 9700, protocol: TCP}]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
