{{/* The prefix of the names of namespaced objects. */}}
{{- define "p2pnfs.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-p2pnfs") (contains "p2pnfs" .Release.Name) -}}
{{ $name | replace "." "-" | trunc 44 | trimSuffix "-" }}
{{- end }}

{{/* The prefix of the names of cluster-wide objects. */}}
{{- define "p2pnfs.globalName" -}}
{{ include "p2pnfs.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{/* Arguments: the root context, and "key" or "tokens". */}}
{{- define "p2pnfs.secretName" -}}
{{ get (first .).Values.existingSecrets (last .) | default (print (include "p2pnfs.name" (first .)) "-" (last .)) }}
{{- end }}

{{/* The name that clients mount. */}}
{{- define "p2pnfs.server" -}}
{{ include "p2pnfs.name" . }}-mds.{{ .Release.Namespace }}.svc.{{ .Values.csi.clusterDomain }}
{{- end }}

{{- define "p2pnfs.selector" -}}
app.kubernetes.io/name: p2pnfs
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels of one role's pods. Arguments: the root context and the role. */}}
{{- define "p2pnfs.podLabels" -}}
{{ include "p2pnfs.selector" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "p2pnfs.labels" -}}
{{ include "p2pnfs.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Metadata that ends with the labels. Arguments: the root context and the name's suffix. */}}
{{- define "p2pnfs.metadata" -}}
metadata:
  name: {{ include "p2pnfs.name" (first .) }}{{ last . }}
  namespace: {{ (first .).Release.Namespace | quote }}
  labels:
    {{- include "p2pnfs.labels" (first .) | nindent 4 }}
{{- end }}

{{/* The same for a cluster-wide object. */}}
{{- define "p2pnfs.globalMetadata" -}}
metadata:
  name: {{ include "p2pnfs.globalName" (first .) }}{{ last . }}
  labels:
    {{- include "p2pnfs.labels" (first .) | nindent 4 }}
{{- end }}

{{/*
A container's image and privileges. Arguments: the root context, a user ID, and optionally a list of
capabilities and the fields of the security context that the values override.
*/}}
{{- define "p2pnfs.container" -}}
{{- $root := first . }}
{{- $context := dict "runAsUser" (index . 1) "runAsGroup" (index . 1) "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- with slice . 2 | first }}{{ $_ := set $context.capabilities "add" . }}{{ end }}
{{- if eq (len .) 4 }}{{ $context = mergeOverwrite $context (last . | default dict) }}{{ end -}}
image: "{{ $root.Values.image.repository }}:{{ $root.Values.image.tag | default $root.Chart.AppVersion }}"
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ toJson $context }}
{{- end }}

{{/* "true" unless the options of this export switch serve.metadata off or rule it out. */}}
{{- define "p2pnfs.servesMetadata" -}}
{{- $options := .options | default dict }}
{{- $admitsPeers := dig "serve" "peers" true $options }}
{{- /* An entry of "clients" can also allow sec=sys. */}}
{{- $allowsSys := or (not $options.sec) (contains `"sys"` (toJson $options)) }}
{{- if and (dig "serve" "metadata" true $options) $admitsPeers $allowsSys }}true{{ end }}
{{- end }}

{{/* A peer that serves mounts uses the capability to lock its code in memory, and for PR_SET_IO_FLUSHER. */}}
{{- define "p2pnfs.peerContainer" -}}
{{- $capabilities := list }}
{{- if ne (toString .Values.mds.config.layouts) "none" }}
{{- range .Values.exports }}
{{- if include "p2pnfs.servesMetadata" . }}{{ $capabilities = list "SYS_RESOURCE" }}{{ end }}
{{- end }}
{{- end }}
{{- include "p2pnfs.container" (list . 990 $capabilities .Values.peer.securityContext) }}
{{- end }}

{{/* Helm merges the default rollingUpdate into any strategy, but OnDelete must not have one. */}}
{{- define "p2pnfs.updateStrategy" -}}
updateStrategy: {{ eq .type "OnDelete" | ternary (pick . "type") . | toJson }}
{{- end }}

{{/* The scripts and their API token. The daemons' containers mount neither. */}}
{{- define "p2pnfs.scriptVolumes" -}}
- name: scripts
  configMap: {name: {{ include "p2pnfs.name" . }}-scripts}
- name: api
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
{{- end }}

{{- define "p2pnfs.scriptMounts" -}}
- {name: scripts, mountPath: /run/scripts, readOnly: true}
- {name: api, mountPath: /run/api, readOnly: true}
{{- end }}

{{/* Argument: the daemon's metrics port. */}}
{{- define "p2pnfs.scriptEnvironment" -}}
- {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: METRICS_PORT, value: {{ quote . }}}
{{- end }}

{{/* A CEL expression: an update changes no other field of "spec" or "metadata" than this one. */}}
{{- define "p2pnfs.changesOnly" -}}
["spec", "metadata"].all(part,
[[dyn(object)[part], dyn(oldObject)[part]], [dyn(oldObject)[part], dyn(object)[part]]]
.all(pair, pair[0].all(key,
key in [{{ quote . }}, "managedFields"] || key in pair[1] && pair[0][key] == pair[1][key])))
{{- end }}

{{/* "true" if any client may write to this export, and otherwise empty. */}}
{{- define "p2pnfs.isWritable" -}}
{{ if contains `"access":"rw"` (lower (toJson .options)) }}true{{ end }}
{{- end }}

{{/* mds.yml without the keys of mds.config. */}}
{{- define "p2pnfs.mdsConfig" -}}
{{- $any := ternary "[::]" "0.0.0.0" (contains ":" (join " " .Values.clients)) -}}
role: mds
listen: "{{ $any }}:2049"
state_dir: /var/lib/p2pnfs/state
exports:
  {{- range $name, $export := .Values.exports }}
  {{- $entry := dict "path" (print "/exports/" $name) "pseudo" (print "/" $name) "clients" $.Values.clients }}
  {{- with $export.filer }}
  {{- $_ := set (unset $entry "path") "filer" . }}
  {{- end }}
  {{- with $export.mountpoint }}
  {{- $_ := set $entry "mountpoint" (print $entry.path "/" . | clean) }}
  {{- $_ := set $entry "path" (print $entry.path "/" ($export.subPath | default .) | clean) }}
  {{- end }}
  - {{ mergeOverwrite $entry ($export.options | default dict) | toJson }}
  {{- end }}
placement: {{ toJson .Values.placement }}
gossip: {key_file: /run/p2pnfs/key}
tls: {names: {{ list (include "p2pnfs.server" .) .Values.mds.clusterIP | compact | toJson }}}
admin:
  metrics_listen: "{{ $any }}:9700"
  token_file: /run/p2pnfs/admin-token
  read_token_file: /run/p2pnfs/read-token
{{- if .Values.kerberos.mdsKeytabSecret }}
kerberos: {keytab: /run/kerberos/krb5.keytab}
{{- end }}
{{- if .Values.mds.failover.enabled }}
{{- with .Values.mds.clusterIP }}
advertise: {{ quote . }}
{{- end }}
failover:
  cluster: {{ include "p2pnfs.globalName" . }}
  endpoints: {{ toJson .Values.mds.failover.endpoints }}
  ca_file: /run/etcd/ca.crt
  cert_file: /run/etcd/tls.crt
  key_file: /run/etcd/tls.key
{{- end }}
{{- end }}

{{/* peer.yml without the keys of peer.config and those that files/configure.sh adds. */}}
{{- define "p2pnfs.peerConfig" -}}
role: peer
cache: {path: /var/cache/p2pnfs}
placement: {{ toJson .Values.placement }}
gossip: {key_file: /run/p2pnfs/key, listen: "0.0.0.0:{{ .Values.peer.ports.gossip }}"}
admin: {listen: "127.0.0.1:{{ .Values.peer.ports.admin }}"}
{{- if .Values.kerberos.peerKeytabHostPath }}
kerberos: {keytab: /run/kerberos/krb5.keytab}
{{- end }}
{{- end }}

{{/* The same with the values' keys, as JSON. Arguments: the root context and one of peer.sizes. */}}
{{- define "p2pnfs.sizedPeerConfig" -}}
{{ mergeOverwrite (include "p2pnfs.peerConfig" (first .) | fromYaml) ((last .).config | default dict | deepCopy) (deepCopy (first .).Values.peer.config) | toJson }}
{{- end }}
