{{- define "miruvor.name" -}}
{{ .Release.Name }}{{ if not (contains "miruvor" .Release.Name) }}-miruvor{{ end }}
{{- end }}

{{/* Every pod is <pod>.<domain>, so one wildcard certificate covers any number of them. */}}
{{- define "miruvor.domain" -}}
{{ include "miruvor.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "miruvor.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "miruvor.name" .) "-tls") }}
{{- end }}

{{- define "miruvor.adminSecret" -}}
{{ .Values.admin.existingSecret | default (print (include "miruvor.name" .) "-admin") }}
{{- end }}

{{/* The labels that select pods. Takes (list $), or (list $ component). */}}
{{- define "miruvor.selector" -}}
app.kubernetes.io/name: miruvor
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- range rest . }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* Takes (list $ suffix). */}}
{{- define "miruvor.metadata" -}}
{{- $ := first . -}}
metadata:
  name: {{ include "miruvor.name" $ }}{{ with last . }}-{{ . }}{{ end }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "miruvor.selector" (list $) | nindent 4 }}
    app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/*
Kubernetes refuses to change the pod of a job. Helm deletes the previous job first, but kubectl apply
does not, so there each pod gets a job with another name. Takes (list $ suffix pod).
*/}}
{{- define "miruvor.jobMetadata" -}}
{{- $ := first . }}
{{- $suffix := index . 1 }}
{{- if not (include "miruvor.seesCluster" $) }}
  {{- /* The longest name then has the 63 characters that a job may have. */}}
  {{- $suffix = print $suffix "-" (last . | sha256sum | trunc 7) }}
{{- end }}
{{- include "miruvor.metadata" (list $ $suffix) }}
{{- end }}
