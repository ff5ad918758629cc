{{- /* helm upgrade --reuse-values leaves out values that the previous chart did not have. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.location }}
apiVersion: apps/v1
kind: Deployment
{{ include "miruvor.metadata" (list . "backup") }}
spec:
  # During a rollout the new follower waits until the old one has stopped.
  replicas: 1
  selector:
    matchLabels:
      {{- include "miruvor.selector" (list . "backup") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "miruvor.selector" (list . "backup") | fromYaml) (.Values.router.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{ toJson (.Values.router.podAnnotations | default dict) }}
    spec:
      {{- include "miruvor.podSettings" (list . "router") | nindent 6 }}
      {{- with .Values.router.nodeAffinity }}
      affinity:
        nodeAffinity: {{ toJson . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "miruvor.containerSettings" . | nindent 10 }}
          command:
            - miructl
            - backup
            - follow
            - {{ quote $backup.location }}
            - --users
            - {{ print "--every=" ($backup.every | default "10s") | quote }}
            - {{ print "--keep=" ($backup.keep | default "7d") | quote }}
            {{- range $backup.recipients }}
            - {{ print "--recipient=" . | quote }}
            {{- end }}
            {{- range $backup.flags }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: MIRUVOR_PROFILE, value: /etc/miruvor/config/profile.yaml}
          {{- with $backup.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          resources:
            requests: {cpu: 100m, memory: {{ $backup.memory | default "512Mi" }}}
            limits: {memory: {{ $backup.memory | default "512Mi" }}}
          volumeMounts:
            - {name: config, mountPath: /etc/miruvor/config, readOnly: true}
            - {name: certs, mountPath: /etc/miruvor/certs, readOnly: true}
            - {name: admin, mountPath: /etc/miruvor/admin, readOnly: true}
      volumes:
        # The profile of the placement drivers is the one that logs in as admin.
        - name: config
          configMap:
            name: {{ include "miruvor.name" . }}-pd
            items: [{key: profile.yaml, path: profile.yaml}]
        - name: certs
          secret: {secretName: {{ include "miruvor.tlsSecret" . | quote }}, defaultMode: 0600}
        - name: admin
          secret:
            secretName: {{ include "miruvor.adminSecret" . | quote }}
            defaultMode: 0600
            items: [{key: password, path: password}]
{{- end }}
