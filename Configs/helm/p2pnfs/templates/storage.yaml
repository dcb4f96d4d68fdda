{{- /* csi-driver-nfs resolves names with the cluster's DNS, unlike the kubelet's own NFS volumes. */}}
{{- $server := include "p2pnfs.server" . }}
{{- $csi := .Values.csi }}
{{- range $name, $export := .Values.exports }}
{{- $claim := print (include "p2pnfs.name" $) "-" $name }}
{{- range $namespace := $export.claimNamespaces }}
{{- $suffix := print "." $name "." $namespace }}
---
apiVersion: v1
kind: PersistentVolume
{{ include "p2pnfs.globalMetadata" (list $ $suffix) }}
spec:
  # Kubernetes requires a capacity, but nothing enforces it.
  capacity: {storage: 1Ti}
  # A claim's modes cannot change, so they do not depend on the export's "access".
  accessModes: [ReadWriteMany]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: ""
  claimRef: {namespace: {{ quote $namespace }}, name: {{ $claim }}}
  mountOptions: {{ include "p2pnfs.isWritable" $export | empty | ternary (append $csi.mountOptions "ro") $csi.mountOptions | toJson }}
  {{- if $csi.forClaims }}
  csi:
    driver: {{ $csi.driver }}
    volumeHandle: "{{ $server }}#{{ $name }}##{{ $namespace }}"
    volumeAttributes: {server: {{ $server }}, share: /{{ $name }}}
  {{- else }}
  nfs: {server: {{ quote $.Values.mds.clusterIP }}, path: /{{ $name }}}
  {{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ quote $namespace }}
  labels:
    {{- include "p2pnfs.labels" $ | nindent 4 }}
spec:
  accessModes: [ReadWriteMany]
  storageClassName: ""
  volumeName: {{ include "p2pnfs.globalName" $ }}{{ $suffix }}
  resources: {requests: {storage: 1Ti}}
{{- end }}
{{- with $export.storageClass }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote . }}
  labels:
    {{- include "p2pnfs.labels" $ | nindent 4 }}
provisioner: {{ $csi.driver }}
parameters: {server: {{ $server }}, share: /{{ $name }}}
reclaimPolicy: {{ $csi.reclaimPolicy }}
mountOptions: {{ toJson $csi.mountOptions }}
{{- end }}
{{- end }}
