# Three nodes, which found their cluster from a list and a secret. Create the secret first:
#
#   openssl rand -hex 16 | kubectl create secret generic quorate --from-file=secret=/dev/stdin
#
# containers.md explains how to run your own program, and how to replace a lost volume.
#
# This is kubernetes.yaml with the settings of the Pod Security profile "restricted", and with a read-only root.
# Do not apply it to a cluster whose volumes root has written, unless you replace the volumes as containers.md says.
apiVersion: v1
kind: Service
metadata: {name: quorate}
spec:
  clusterIP: None
  # No node is ready before the nodes have found each other.
  publishNotReadyAddresses: true
  selector: {app: quorate}
  ports: [{name: peers, port: 9901}, {name: http, port: 9902}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: quorate}
spec:
  serviceName: quorate
  replicas: 3
  # After an outage, the first pod is not ready without the second.
  podManagementPolicy: Parallel
  # Two new pods have to find each other in DNS before the third pod stops. This allows for records that are a minute late.
  minReadySeconds: 35
  selector: {matchLabels: {app: quorate}}
  template:
    metadata: {labels: {app: quorate}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
        fsGroup: 1000
        # With an `fsGroup`, the default would open the node's key to that group in each new pod.
        fsGroupChangePolicy: OnRootMismatch
        # For ping checks. The range must include a group of the pod. With `hostNetwork`, remove this line.
        sysctls: [{name: net.ipv4.ping_group_range, value: "0 65535"}]
      # A master waits for its programs and hooks.
      terminationGracePeriodSeconds: 600
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: quorate}}}
      containers:
        - name: quorate
          image: localhost/quorate:latest    # push it to your registry, and name that
          imagePullPolicy: IfNotPresent
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: QUORATE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - name: QUORATE_PEERS
              value: >-
                quorate-0=quorate-0.quorate.$(NAMESPACE).svc.cluster.local,
                quorate-1=quorate-1.quorate.$(NAMESPACE).svc.cluster.local,
                quorate-2=quorate-2.quorate.$(NAMESPACE).svc.cluster.local
            - name: QUORATE_HTTP_HOSTS
              value: >-
                quorate, $(QUORATE_NAME).quorate,
                quorate.$(NAMESPACE), $(QUORATE_NAME).quorate.$(NAMESPACE),
                quorate.$(NAMESPACE).svc, $(QUORATE_NAME).quorate.$(NAMESPACE).svc,
                quorate.$(NAMESPACE).svc.cluster.local
            - {name: QUORATE_SECRET, valueFrom: {secretKeyRef: {name: quorate, key: secret}}}
            - {name: QUORATE_JOIN, valueFrom: {secretKeyRef: {name: quorate-join, key: token, optional: true}}}
          # Nothing answers while a node waits to join.
          startupProbe: {httpGet: {path: /liveness, port: 9902}, periodSeconds: 2, failureThreshold: 1800}
          livenessProbe: {httpGet: {path: /liveness, port: 9902}, periodSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readiness, port: 9902}, periodSeconds: 2}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: state, mountPath: /var/lib/quorate}
            - {name: tmp, mountPath: /tmp}    # for the control socket
      volumes: [{name: tmp, emptyDir: {}}]
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: quorate}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: quorate}}
