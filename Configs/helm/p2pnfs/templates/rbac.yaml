{{- $name := include "p2pnfs.name" . }}
{{- $globalName := include "p2pnfs.globalName" . }}
{{- $taint := .Values.peer.startupTaint -}}
apiVersion: v1
kind: ServiceAccount
{{ include "p2pnfs.metadata" (list . "-mds") }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "p2pnfs.metadata" (list . "-peer") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ include "p2pnfs.globalMetadata" (list . "") }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get{{ if $taint.enabled }}, patch{{ end }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ include "p2pnfs.globalMetadata" (list . "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $globalName }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-peer, namespace: {{ quote .Release.Namespace }}}
{{- if $taint.enabled }}
---
# RBAC alone would let a peer's token change anything on any node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
{{ include "p2pnfs.globalMetadata" (list . "") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes]}
  matchConditions:
    - name: peer
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ $name }}-peer"
  validations:
    - message: a peer may change only its own node
      expression: >-
        request.userInfo.?extra[?"authentication.kubernetes.io/node-name"].orValue([])
        == [object.metadata.name]
    - message: a peer may only remove its start-up taint
      expression: >-
        object.spec.?taints.orValue([])
        == oldObject.spec.?taints.orValue([]).filter(t, t.key != {{ quote $taint.key }})
        && {{ include "p2pnfs.changesOnly" "taints" | indent 8 | trim }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
{{ include "p2pnfs.globalMetadata" (list . "") }}
spec:
  policyName: {{ $globalName }}
  validationActions: [Deny]
{{- end }}
{{- if .Values.mds.failover.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "p2pnfs.metadata" (list . "-mds") }}
rules:
  - {apiGroups: [""], resources: [services], resourceNames: [{{ $name }}-mds], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "p2pnfs.metadata" (list . "-mds") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-mds}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-mds, namespace: {{ quote .Release.Namespace }}}
---
# RBAC alone would let the token set externalIPs, and so divert the traffic of other pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
{{ include "p2pnfs.globalMetadata" (list . ".mds") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [services]}
  matchConditions:
    - name: mds
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ $name }}-mds"
  validations:
    - message: an MDS may only make its Service select its own pod
      expression: >-
        request.userInfo.?extra[?"authentication.kubernetes.io/pod-name"].orValue([])
        == [object.spec.?selector[?"statefulset.kubernetes.io/pod-name"].orValue("")]
        && {{ include "p2pnfs.changesOnly" "selector" | indent 8 | trim }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
{{ include "p2pnfs.globalMetadata" (list . ".mds") }}
spec:
  policyName: {{ $globalName }}.mds
  validationActions: [Deny]
{{- end }}
