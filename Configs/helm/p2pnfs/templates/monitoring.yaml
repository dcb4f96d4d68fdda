{{- $monitoring := .Values.monitoring }}
{{- range $role, $port := dict "mds" 9700 "peer" .Values.peer.ports.metrics }}
---
# Lists every pod of a role, including standbys and peers that have not registered.
apiVersion: v1
kind: Service
{{ include "p2pnfs.metadata" (list $ (print "-" $role "-pods")) }}
    p2pnfs/job: p2pnfs-{{ $role }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "p2pnfs.podLabels" (list $ $role) | nindent 4 }}
  ports:
    - {name: metrics, port: {{ $port }}}
{{- end }}
{{- if $monitoring.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "p2pnfs.metadata" (list . "") }}
    {{- with $monitoring.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # The alerts and the dashboard expect the jobs p2pnfs-mds and p2pnfs-peer.
  jobLabel: p2pnfs/job
  selector:
    matchLabels:
      {{- include "p2pnfs.selector" . | nindent 6 }}
    matchExpressions: [{key: p2pnfs/job, operator: Exists}]
  endpoints:
    - {port: metrics, interval: {{ $monitoring.serviceMonitor.interval }}}
{{- end }}
{{- if $monitoring.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "p2pnfs.metadata" (list . "") }}
    {{- with $monitoring.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
{{ include "p2pnfs.metadata" (list . "-dashboard") }}
    {{- with $monitoring.dashboard.labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  p2pnfs.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
