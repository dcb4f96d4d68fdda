{{- /*
A node can read the whole of any Secret that its pods mount, so the tokens have their own. Hooks are
not part of the release, so no upgrade, rollback or uninstall undoes a rotation.
*/}}
{{- $secrets := dict "key" (list "key") "tokens" (list "admin-token" "read-token") }}
{{- range $secret, $entries := $secrets }}
{{- $name := include "p2pnfs.secretName" (list $ $secret) }}
{{- if not (or (get $.Values.existingSecrets $secret) (lookup "v1" "Secret" $.Release.Namespace $name)) }}
---
apiVersion: v1
kind: Secret
{{ include "p2pnfs.metadata" (list $ (print "-" $secret)) }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  {{- range $entries }}
  {{ . }}: {{ randBytes 32 | b64enc }}
  {{- end }}
{{- end }}
{{- end }}
