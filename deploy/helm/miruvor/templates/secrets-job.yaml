{{- /*
Argo CD and helm template cannot look up secrets, so secrets that they rendered would be new each
time. For them this job creates what is missing. Argo CD runs Helm's hooks before each sync, in the
order of their weights. An annotation of its own would make it ignore them all.
*/}}
{{- $name := include "miruvor.name" . }}
{{- $ownTLS := not (or .Values.tls.existingSecret .Values.tls.issuerRef) }}
{{- $secrets := list }}
{{- if $ownTLS }}
  {{- $secrets = list (print $name "-ca") (include "miruvor.tlsSecret" .) }}
{{- end }}
{{- if not .Values.admin.existingSecret }}
  {{- $secrets = append $secrets (include "miruvor.adminSecret" .) }}
{{- end }}
{{- if and $secrets (not (include "miruvor.seesCluster" .)) }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $beforeJob := merge (dict "helm.sh/hook-weight" "-2") $hook }}
apiVersion: v1
kind: ServiceAccount
{{ include "miruvor.metadata" (list . "secrets") }}
  annotations: {{ toJson $beforeJob }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "miruvor.metadata" (list . "secrets") }}
  annotations: {{ toJson $beforeJob }}
rules:
  # Kubernetes cannot limit create to names.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, patch], resourceNames: {{ toJson $secrets }}}
  # The job's last step is to give up this role.
  - {apiGroups: [rbac.authorization.k8s.io], resources: [rolebindings], verbs: [delete], resourceNames: [{{ $name }}-secrets]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "miruvor.metadata" (list . "secrets") }}
  annotations: {{ toJson $beforeJob }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-secrets}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-secrets, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
{{- $pod := include "miruvor.secretsPod" (set (pick . "Values" "Release" "Files" "Chart") "ownTLS" $ownTLS) }}
{{ include "miruvor.jobMetadata" (list . "secrets" $pod) }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "-1") $hook | toJson }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 600
  # kubectl apply cannot run a job again while it exists.
  ttlSecondsAfterFinished: 300
  template:
    {{- $pod | nindent 4 }}
{{- end }}

{{- define "miruvor.secretsPod" }}
{{- $name := include "miruvor.name" . -}}
metadata:
  labels:
    {{- merge (include "miruvor.selector" (list . "secrets") | fromYaml) (.Values.router.podLabels | default dict) | toYaml | nindent 4 }}
  annotations: {{ toJson (.Values.router.podAnnotations | default dict) }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}-secrets
  {{- set (include "miruvor.podSettings" (list . "router") | fromYaml) "automountServiceAccountToken" true | toYaml | nindent 2 }}
  {{- with .Values.router.nodeAffinity }}
  affinity:
    nodeAffinity: {{ toJson . }}
  {{- end }}
  containers:
    - name: secrets
      {{- include "miruvor.containerSettings" . | nindent 6 }}
      command:
        - miructl
        - kubernetes-secrets
        - --timeout=1m
        {{- range $key, $value := include "miruvor.selector" (list .) | fromYaml }}
        - --label={{ $key }}={{ $value }}
        {{- end }}
        {{- if not .Values.admin.existingSecret }}
        - --admin-secret={{ include "miruvor.adminSecret" . }}
        {{- end }}
        {{- if .ownTLS }}
        - --authority-secret={{ $name }}-ca
        - --certificate-secret={{ include "miruvor.tlsSecret" . }}
        - --days={{ int .Values.tls.days }}
        {{- $subjects := include "miruvor.subjects" . | fromJson }}
        {{- range concat $subjects.dnsNames $subjects.ips }}
        - {{ quote . }}
        {{- end }}
        {{- end }}
      env:
        - {name: MIRUVOR_ROLE_BINDING, value: {{ $name }}-secrets}
      resources:
        requests: {cpu: 50m, memory: 128Mi}
        limits: {memory: 128Mi}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
  # The authority's key never reaches a disk.
  volumes:
    - name: tmp
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
{{- end }}
