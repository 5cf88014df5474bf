# Keys over HTTP, at https://shoal-http.shoal.svc:8379. A gateway has no data, so scale it freely.
apiVersion: v1
kind: Service
metadata:
  name: shoal-http
spec:
  selector: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: http}
  ports:
    - {name: https, port: 8379}
---
# One gateway keeps serving while a node is drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-http
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoal-http
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: http}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: http}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10000
        runAsGroup: 10000
        fsGroup: 10000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: http}
      containers:
        - name: http
          image: shoal
          args: [http, "--addr=0.0.0.0:8379"]
          workingDir: /tmp
          envFrom:
            - configMapRef: {name: shoal-client}
          ports:
            - {name: https, containerPort: 8379}
          readinessProbe:
            httpGet: {path: /health, port: 8379, scheme: HTTPS}
            periodSeconds: 2
          resources:
            requests: {cpu: 200m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /etc/shoal-tls, readOnly: true}
            # Administrators run `shoal ctl` in this pod, and some commands write files, such as a recovery plan.
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tls
          secret: {secretName: shoal-admin}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
