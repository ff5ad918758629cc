{{- /*
The administrator changes this secret, and a rollback must leave it alone. So a hook creates it if it is
missing, and it is not one of the release's objects.

Charts up to 1.0.0-rc.2 made it one, with a policy that keeps it when it leaves the release. Before Helm 4.2,
a rollback can then fail at the object that it does not expect, so there such a secret stays in the release.
*/}}
{{- if and (not .Values.admin.existingSecret) (include "miruvor.seesCluster" .) }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "miruvor.adminSecret" .) }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- $inRelease := and (hasKey $annotations "helm.sh/resource-policy") (not (hasKey $annotations "helm.sh/hook")) }}
{{- if or (not $existing) (and $inRelease (semverCompare "<4.2.0-0" .Capabilities.HelmVersion.Version)) }}
apiVersion: v1
kind: Secret
{{ include "miruvor.metadata" (list . "admin") }}
  annotations:
    # The volumes outlive the release, and so must their password.
    helm.sh/resource-policy: keep
    {{- if not $existing }}
    helm.sh/hook: pre-install,pre-upgrade
    # These let an older chart adopt the secret.
    meta.helm.sh/release-name: {{ quote .Release.Name }}
    meta.helm.sh/release-namespace: {{ quote .Release.Namespace }}
    {{- end }}
data:
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $existing | quote }}
{{- end }}
{{- end }}
