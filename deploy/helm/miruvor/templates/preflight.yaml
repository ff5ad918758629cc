{{- /*
A rollback applies a stored manifest and renders nothing, so no lookup can guard it. It does run
the hooks of its target. This job therefore holds the target's facts, and compares them with what
the running pods report.

The ConfigMap records the last revision that was applied, perhaps only in part. So it may add checks, but
must never turn one off. It has no checksums, for which the jobs of older revisions would do that.
*/}}
{{- $name := include "miruvor.name" . }}
{{- $record := dict "revision" (toString .Release.Revision) }}
{{- range $component := list "pd" "store" "router" }}
  {{- $_ := set $record (print $component "-replicas") (include "miruvor.replicas" (list $ $component)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "miruvor.metadata" (list . "running") }}
data:
  {{- toYaml $record | nindent 2 }}
  admin-in-release: {{ include "miruvor.adminInRelease" . | quote }}
{{- /* helm upgrade --reuse-values leaves out values that the previous chart did not have. */}}
{{- if dig "preflight" "enabled" true .Values.AsMap }}
---
apiVersion: batch/v1
kind: Job
{{- $pod := include "miruvor.preflightPod" (set (pick . "Values" "Release" "Files" "Chart") "record" $record) }}
{{ include "miruvor.jobMetadata" (list . "preflight" $pod) }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed,hook-succeeded
spec:
  backoffLimit: 0
  # Ends a job whose image cannot be pulled, within Helm's default timeout.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    {{- $pod | nindent 4 }}
{{- end }}

{{- /*
The checksum that a pod reports if it need not restart. Takes (list $ component). After kubectl edit or kubectl set image,
the pods report the checksum of a template that they do not run. They must then all count as outdated.
*/}}
{{- define "miruvor.targetChecksum" }}
{{- $set := lookup "apps/v1" "StatefulSet" (first .).Release.Namespace (print (include "miruvor.name" (first .)) "-" (last .)) }}
{{- $checksum := include "miruvor.podChecksum" . }}
{{- range dig "metadata" "managedFields" list $set }}
  {{- if and (hasPrefix "kubectl" .manager) (dig "fieldsV1" "f:spec" "f:template" "f:spec" dict .) }}
    {{- $checksum = "edited" }}
  {{- end }}
{{- end }}
{{- $checksum }}
{{- end }}

{{- define "miruvor.preflightPod" }}
{{- $name := include "miruvor.name" . -}}
metadata:
  labels:
    {{- merge (include "miruvor.selector" (list . "preflight") | fromYaml) (.Values.router.podLabels | default dict) | toYaml | nindent 4 }}
  annotations: {{ toJson (.Values.router.podAnnotations | default dict) }}
spec:
  restartPolicy: Never
  {{- include "miruvor.podSettings" (list . "router") | nindent 2 }}
  {{- with .Values.router.nodeAffinity }}
  affinity:
    nodeAffinity: {{ toJson . }}
  {{- end }}
  containers:
    - name: preflight
      {{- include "miruvor.containerSettings" . | nindent 6 }}
      command:
        - bash
        - -c
        - |
          {{- .Files.Get "files/preflight" | nindent 10 }}
      env:
        - {name: RELEASE, value: {{ quote .Release.Name }}}
        - {name: NAME, value: {{ quote $name }}}
        - {name: DOMAIN, value: {{ include "miruvor.domain" . | quote }}}
        - {name: OVERRIDE, value: {{ if include "miruvor.seesCluster" . }}--no-hooks{{ else }}preflight.enabled=false{{ end }}}
        - {name: MIRUVOR_PROFILE, value: /etc/miruvor/config/profile.yaml}
        {{- range $key, $value := .record }}
        - {name: {{ upper $key | replace "-" "_" }}, value: {{ quote $value }}}
        {{- end }}
        {{- range $component := list "pd" "store" "router" }}
        - {name: {{ upper $component }}_CHECKSUM, value: {{ include "miruvor.targetChecksum" (list $ $component) | quote }}}
        {{- /* Kubernetes would expand variables in a plain text. */}}
        - {name: {{ upper $component }}_FILE, value: {{ get (include "miruvor.files" (list $ $component) | fromYaml) "miruvor.yaml" | b64enc | quote }}}
        {{- end }}
        {{- if and (not (or .Values.tls.existingSecret .Values.tls.issuerRef)) (include "miruvor.seesCluster" .) }}
        {{- $issued := include "miruvor.certificate" . | fromJson }}
        - {name: CA_CHECKSUM, value: {{ get $issued.node "ca.crt" | b64dec | sha256sum | quote }}}
        - {name: CERTIFICATE_CHECKSUM, value: {{ get $issued.node "tls.crt" | b64dec | sha256sum | quote }}}
        - {name: RENEW_AFTER, value: {{ quote $issued.renewAfter }}}
        {{- end }}
      resources:
        requests: {cpu: 50m, memory: 128Mi}
        limits: {memory: 128Mi}
      volumeMounts:
        - {name: running, mountPath: /etc/miruvor/running, readOnly: true}
        - {name: config, mountPath: /etc/miruvor/config, readOnly: true}
        - {name: certs, mountPath: /etc/miruvor/certs, readOnly: true}
        - {name: tmp, mountPath: /tmp}
  # Argo CD runs this job before the first installation too, when none of these exists.
  volumes:
    - name: running
      configMap: {name: {{ $name }}-running, optional: true}
    - name: config
      configMap: {name: {{ $name }}-router, optional: true}
    - name: certs
      secret: {secretName: {{ include "miruvor.tlsSecret" . | quote }}, defaultMode: 0600, optional: true}
    - name: tmp
      emptyDir: {}
{{- end }}
