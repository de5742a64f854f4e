# For clients: only servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxkeeper.name" . }}
  labels: {{- include "oxkeeper.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- include "oxkeeper.strings" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    {{- if include "oxkeeper.plain" . }}
    - {name: client, port: {{ .Values.ports.client }}, targetPort: client}
    {{- end }}
    {{- if include "oxkeeper.secure" . }}
    - {name: secure-client, port: {{ .Values.ports.secureClient }}, targetPort: secure-client}
    {{- end }}
---
# For the servers among each other: they have to find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxkeeper.name" . }}-servers
  labels: {{- include "oxkeeper.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    {{- if include "oxkeeper.plain" . }}
    - {name: client, port: {{ .Values.ports.client }}, targetPort: client}
    {{- end }}
    {{- if include "oxkeeper.secure" . }}
    - {name: secure-client, port: {{ .Values.ports.secureClient }}, targetPort: secure-client}
    {{- end }}
    - {name: quorum, port: {{ .Values.ports.quorum }}, targetPort: quorum}
    - {name: election, port: {{ .Values.ports.election }}, targetPort: election}
