# Three relays on a PostgreSQL that you provide. Create the Secret `driftwood-relay` first; see docs/relay/postgres.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: driftwood-relay
  labels:
    app.kubernetes.io/name: driftwood-relay
spec:
  replicas: 3
  strategy:
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: driftwood-relay
  template:
    metadata:
      labels:
        app.kubernetes.io/name: driftwood-relay
    spec:
      automountServiceAccountToken: false
      # Service links would add variables that start with DRIFTWOOD_, the prefix of the relay's settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 4455
        runAsGroup: 4455
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: driftwood-relay
      containers:
        - name: relay
          # Build relay/deploy/Dockerfile, push the image to your registry, and name it here.
          image: registry.example/driftwood-relay:0.2.0
          ports:
            - name: http
              containerPort: 4455
          env:
            - name: DRIFTWOOD_STORE
              value: postgres
            - name: DRIFTWOOD_DATABASE_URL
              valueFrom:
                secretKeyRef:
                  name: driftwood-relay
                  key: database-url
            # A direct connection, needed only if database-url goes through PgBouncer.
            - name: DRIFTWOOD_BUS_URL
              valueFrom:
                secretKeyRef:
                  name: driftwood-relay
                  key: bus-url
                  optional: true
            # The provider's CA certificates, for sslrootcert=env:DATABASE_CA in the URLs.
            - name: DATABASE_CA
              valueFrom:
                secretKeyRef:
                  name: driftwood-relay
                  key: database-ca
                  optional: true
            # Clears the image's data folder setting.
            - name: DRIFTWOOD_DATA
              value: ""
            - name: DRIFTWOOD_AUTH_KEY
              value: /etc/driftwood/team.pub
            - name: DRIFTWOOD_ALLOW_ORIGIN
              value: https://app.example
            # Set this to the addresses of your ingress. While it is empty, clients share the ingress's rate limit.
            - name: DRIFTWOOD_TRUSTED_PROXY
              value: ""
          volumeMounts:
            - name: keys
              mountPath: /etc/driftwood
              readOnly: true
          # Allows two minutes for a schema migration.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            failureThreshold: 60
          # /healthz does not depend on the database, so an outage restarts no relay.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            # Lets the Service drop the pod before the relay disconnects its clients.
            preStop:
              exec:
                command: [sleep, "5"]
          resources:
            requests:
              cpu: 500m
              memory: 256Mi
            limits:
              memory: 1Gi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
      volumes:
        - name: keys
          secret:
            secretName: driftwood-relay
            items:
              - key: team.pub
                path: team.pub
---
apiVersion: v1
kind: Service
metadata:
  name: driftwood-relay
  labels:
    app.kubernetes.io/name: driftwood-relay
spec:
  selector:
    app.kubernetes.io/name: driftwood-relay
  ports:
    - name: http
      port: 4455
      targetPort: http
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: driftwood-relay
  labels:
    app.kubernetes.io/name: driftwood-relay
spec:
  maxUnavailable: 1
  # No relay is ready during a database outage, which must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: driftwood-relay
