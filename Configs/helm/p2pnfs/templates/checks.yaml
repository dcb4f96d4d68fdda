{{- /* Rules whose violation needs a better message than values.schema.json can give. */}}
{{- $mds := .Values.mds }}
{{- if not .Values.clients }}
{{- fail "clients is required: list the nodes' address ranges, as in --set 'clients={10.0.0.0/16}'" }}
{{- end }}
{{- if not .Values.exports }}
{{- fail "exports is required: name a volume, as in --set exports.data.volume.persistentVolumeClaim.claimName=CLAIM" }}
{{- end }}
{{- range $name, $export := .Values.exports }}
{{- if eq (empty $export.volume) (empty $export.filer) }}
{{- fail (printf "exports.%s needs either a volume or a filer" $name) }}
{{- end }}
{{- if and $export.filer (or $export.subPath $export.mountpoint) }}
{{- fail (printf "exports.%s.filer takes no subPath or mountpoint: write the whole path as HOST:/PATH" $name) }}
{{- end }}
{{- if and $export.storageClass (not (include "p2pnfs.isWritable" $export)) }}
{{- fail (printf "exports.%s.storageClass creates directories: set options.access to rw" $name) }}
{{- end }}
{{- if and $export.claimNamespaces (not (or $mds.clusterIP $.Values.csi.forClaims)) }}
{{- fail (printf "exports.%s.claimNamespaces needs an address for the kubelets to mount: set mds.clusterIP to a free one in the Services' range, or set csi.forClaims" $name) }}
{{- end }}
{{- if without (dig "options" "sec" list $export) "sys" }}
{{- if not (and $.Values.kerberos.mdsKeytabSecret (get $.Values.kerberos.files "krb5.conf") (get $.Values.kerberos.files "idmapd.conf")) }}
{{- fail (printf "exports.%s uses Kerberos: set kerberos.mdsKeytabSecret, and krb5.conf and idmapd.conf in kerberos.files" $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $mds.hostNetwork (not $mds.nodeSelector) }}
{{- fail "mds.hostNetwork needs nodes without a peer: select them with mds.nodeSelector" }}
{{- end }}
{{- if and $mds.hostNetwork .Values.networkPolicy.enabled }}
{{- fail "a NetworkPolicy has no effect with mds.hostNetwork: disable it and use the nodes' firewall" }}
{{- end }}
{{- if and $mds.failover.enabled (not (and $mds.failover.endpoints $mds.failover.tlsSecret)) }}
{{- fail "failover needs etcd: set mds.failover.endpoints and mds.failover.tlsSecret" }}
{{- end }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print (include "p2pnfs.name" .) "-mds") }}
{{- $hadFailover := hasKey (index .data "mds.yml" | fromYaml) "failover" }}
{{- if and $mds.failover.enabled (not $hadFailover) (gt (int $mds.failover.replicas) 1) }}
{{- fail "the single MDS must import its state into etcd: upgrade with mds.failover.replicas=1 first" }}
{{- end }}
{{- if and $hadFailover (not $mds.failover.enabled) }}
{{- fail "the state is in etcd, so failover must stay enabled: set mds.failover.replicas=1 instead" }}
{{- end }}
{{- end }}
