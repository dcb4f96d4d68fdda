{{- /*
Helm changes nothing until this Job has succeeded. The new image checks the configurations, so the
chart needs no copy of the daemon's rules. The Job mounts no Secret, because it can run on any node.
*/}}
{{- if .Values.preflight.enabled }}
{{- $peer := .Values.peer }}
{{- $trials := dict "peer" (include "p2pnfs.peerContainer" .) }}
{{- if $peer.protectMountPort }}
{{- $_ := set $trials "protect-mount-port" (include "p2pnfs.container" (list . 0 (list "NET_ADMIN"))) }}
{{- end }}
apiVersion: batch/v1
kind: Job
{{ include "p2pnfs.metadata" (list . "-preflight") }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ toJson $peer.podLabels }}
      annotations: {kubectl.kubernetes.io/default-container: preflight}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      # A service mesh adds no proxy to such a pod. A proxy would keep the Job from ending.
      hostNetwork: true
      securityContext: {{ toJson $peer.podSecurityContext }}
      nodeSelector: {kubernetes.io/os: linux}
      # The peers' tolerations would also admit a node that is down.
      tolerations: {{ append .Values.mds.tolerations (dict "key" $peer.startupTaint.key "operator" "Exists") | toJson }}
      containers:
        # A container that is denied a capability never runs, so another one has to explain that.
        {{- range $name, $container := $trials }}
        - name: {{ $name }}
          {{- $container | nindent 10 }}
          command: [touch, /tmp/{{ $name }}]
          resources: {{ toJson $.Values.scriptResources }}
          volumeMounts: [{name: tmp, mountPath: /tmp}]
        {{- end }}
        - name: preflight
          {{- include "p2pnfs.container" (list . 990) | nindent 10 }}
          workingDir: /tmp
          command: [sh, -c, {{ .Files.Get "files/preflight.sh" | toJson }}, preflight]
          args: {{ keys $trials | sortAlpha | toJson }}
          env:
            - name: MDS
              value: {{ mergeOverwrite (include "p2pnfs.mdsConfig" . | fromYaml) .Values.mds.config | toYaml | quote }}
            {{- range $name, $size := $peer.sizes }}
            - name: PEER_{{ upper $name }}
              value: {{ merge (include "p2pnfs.sizedPeerConfig" (list $ $size) | fromJson) (dict "mds" "192.0.2.1:2049" "listen" (print "0.0.0.0:" $peer.ports.nfs)) | toYaml | quote }}
            {{- end }}
          resources: {{ toJson .Values.scriptResources }}
          volumeMounts: [{name: tmp, mountPath: /tmp}]
      volumes: [{name: tmp, emptyDir: {}}]
{{- end }}
