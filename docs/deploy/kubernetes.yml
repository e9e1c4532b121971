# One broker with its volume. Set the image, then: kubectl apply -f kubernetes.yml
apiVersion: v1
kind: Service
metadata:
  name: mini-broker
spec:
  selector:
    # A second replica would be an unrelated broker, so it must get no clients.
    statefulset.kubernetes.io/pod-name: mini-broker-0
  ports:
    - name: kafka
      port: 9092
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mini-broker
spec:
  serviceName: mini-broker
  replicas: 1
  # Lets an update replace a pod that cannot start.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: mini-broker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mini-broker
    spec:
      automountServiceAccountToken: false
      # The variables of services would look like settings.
      enableServiceLinks: false
      # A stop waits for the last upload of the backup while that makes progress.
      terminationGracePeriodSeconds: 900
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: broker
          # Replace it with the name in your registry.
          image: localhost/mini-broker
          imagePullPolicy: IfNotPresent
          ports:
            - name: kafka
              containerPort: 9092
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KAFKA_ADVERTISED_HOST_NAME
              value: mini-broker.$(POD_NAMESPACE).svc
            - name: MINI_BROKER_HTTP_HOST
              value: mini-broker,mini-broker.$(POD_NAMESPACE),mini-broker.$(POD_NAMESPACE).svc.cluster.local
            # The volume itself belongs to root, so `secure` could not close it to other users.
            - name: DATA_DIR
              value: /data/broker
          envFrom:
            # For a continuous backup, create this secret with MINI_BROKER_BACKUP and the AWS_* variables.
            - secretRef:
                name: mini-broker-backup
                optional: true
          resources:
            requests:
              cpu: 250m
              memory: 1Gi
            limits:
              cpu: "2"
              memory: 1Gi
          # All probes use TCP. PING and /health are silent while the disk stalls, and a broker with a full disk still serves readers.
          startupProbe:
            tcpSocket:
              port: 9092
            periodSeconds: 2
            # An hour, for the download of a backup.
            failureThreshold: 1800
          readinessProbe:
            tcpSocket:
              port: 9092
          livenessProbe:
            tcpSocket:
              port: 9092
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
