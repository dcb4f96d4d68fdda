apiVersion: v1
kind: ConfigMap
{{ include "p2pnfs.metadata" (list . "-scripts") }}
data:
  {{- (.Files.Glob "files/*.{sh,nft}").AsConfig | nindent 2 }}
