{{- /* Routers have no data, but a StatefulSet gives them DNS names that the certificate covers. */}}
{{- range $component := list "pd" "store" "router" }}
{{- $values := get $.Values $component }}
{{- $this := list $ $component }}
---
apiVersion: v1
kind: ConfigMap
{{ include "miruvor.metadata" $this }}
data:
  {{- include "miruvor.files" $this | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "miruvor.metadata" $this }}
  annotations:
    miruvor/created-with: {{ include "miruvor.fixed" $ }}
spec:
  replicas: {{ include "miruvor.replicas" $this }}
  serviceName: {{ include "miruvor.name" $ }}-pods
  # A quorum must start together. An update then stops only one pod at a time if all are ready.
  # preflight.yaml checks the other cases.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "miruvor.selector" $this | nindent 6 }}
  template:
    {{- include "miruvor.pod" $this | nindent 4 }}
  {{- with $values.storage }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "miruvor.metadata" $this }}
spec:
  maxUnavailable: 1
  {{- if eq $component "router" }}
  # Routers can be unready together, for lack of a placement driver. They then serve nothing, and must block no drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      {{- include "miruvor.selector" $this | nindent 6 }}
{{- end }}
