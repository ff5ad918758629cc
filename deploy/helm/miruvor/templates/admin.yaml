{{- /*
The administrator changes this secret, and a rollback must leave it alone. So a hook creates it if it is
missing, and it is not one of the release's objects.

Charts up to 1.0.0-rc.2 made it one. It stays in such a release in two cases:
- It lacks the policy that keeps it, for example after kubectl replace. Helm would delete it when it leaves.
- Helm is older than 4.2. A rollback could then fail at the object that it does not expect.
The ConfigMap of the running revision says whether the release has the secret. Those charts wrote no such entry.
*/}}
{{- define "miruvor.adminInRelease" }}
{{- if and .Release.IsUpgrade (not .Values.admin.existingSecret) }}
  {{- $existing := lookup "v1" "Secret" .Release.Namespace (include "miruvor.adminSecret" .) }}
  {{- $running := lookup "v1" "ConfigMap" .Release.Namespace (print (include "miruvor.name" .) "-running") }}
  {{- $kept := dig "metadata" "annotations" "helm.sh/resource-policy" "" $existing | eq "keep" }}
  {{- $mayLeave := and $kept (semverCompare ">=4.2.0-0" .Capabilities.HelmVersion.Version) }}
  {{- if and $existing (dig "data" "admin-in-release" "true" $running) (not $mayLeave) }}true{{ end }}
{{- end }}
{{- end }}

{{- if and (not .Values.admin.existingSecret) (include "miruvor.seesCluster" .) }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "miruvor.adminSecret" .) }}
{{- if or (not $existing) (include "miruvor.adminInRelease" .) }}
apiVersion: v1
kind: Secret
{{ include "miruvor.metadata" (list . "admin") }}
  annotations:
    # The volumes outlive the release, and so must their password.
    helm.sh/resource-policy: keep
    {{- if not $existing }}
    helm.sh/hook: pre-install,pre-upgrade
    # These let a rollback adopt the secret, if its revision has it among its objects.
    meta.helm.sh/release-name: {{ quote .Release.Name }}
    meta.helm.sh/release-namespace: {{ quote .Release.Namespace }}
    {{- end }}
data:
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $existing | quote }}
{{- end }}
{{- end }}
