package kubernetes

import (
	"context"
	"fmt"
	"strings"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

var widgetResource = schema.GroupVersionResource{
	Group: "example.com", Version: "v1", Resource: "widgets",
}

// These manifests take a namespace, a name, and more fields of the metadata. The Deployment and the
// widget then take a version, and the ConfigMap a value.
const (
	deploymentManifest = `{apiVersion: apps/v1, kind: Deployment,
		metadata: {namespace: %s, name: %s, %s},
		spec: {replicas: 2, progressDeadlineSeconds: 86400,
			selector: {matchLabels: {app: %[2]s}}, template: {
			metadata: {labels: {app: %[2]s}},
			spec: {containers: [{name: app, image: "app:%[4]v"}]}}}}`
	configManifest = `{apiVersion: v1, kind: ConfigMap, metadata: {namespace: %s, name: %s, %s},
		data: {value: "%v"}}`
	widgetManifest = `{apiVersion: example.com/v1, kind: Widget,
		metadata: {namespace: %s, name: %s, %s},
		spec: {version: %v, ratio: 0.5, large: 9007199254740993, parts: [a, b]}}`
)

// These manifests take a namespace and a name. The Service then takes its spec, and the Secret a
// password.
const (
	serviceManifest = `{apiVersion: v1, kind: Service, metadata: {namespace: %s, name: %s},
		spec: {%s}}`
	secretManifest = `{apiVersion: v1, kind: Secret, metadata: {namespace: %s, name: %s},
		stringData: {password: %q}}`
	claimManifest = `{apiVersion: v1, kind: PersistentVolumeClaim,
		metadata: {namespace: %s, name: %s}, spec: ` + claimSpec + `}`
)

const (
	claimSpec = `{accessModes: [ReadWriteOnce], storageClassName: manual,
		resources: {requests: {storage: 1Gi}}}`
	jobTemplate = `template: {spec: {restartPolicy: Never, containers: [{name: job, image: job}]}}`

	// appObjects is the average number of objects per application in createShop, rounded up.
	appObjects = 14
	// specialObjects is at least the number of the other objects in the shop.
	specialObjects = 60
)

// createShop fills the namespace "shop" with -undo-objects objects, not counting those that
// controllers rebuild. It also creates the namespace "office", and cluster-scoped objects.
func (u *undoPlane) createShop() {
	shop := u.createNamespace("shop")
	u.createNamespace("office")
	u.createPolicies()
	u.createRollouts()
	u.createJobs()
	u.createServices()
	u.createStatefulSet("shop", "cache", 2,
		"persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}")
	u.createClaim("shop", "uploads")
	u.create(`{apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: debug},
		spec: {containers: [{name: shell, image: shell}]}}`)
	u.create(`{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: frozen},
		immutable: true, binaryData: {bytes: AP8A}}`)
	for i := range (*undoObjects - specialObjects) / appObjects {
		u.createApp("shop", i)
	}
	u.createApp("office", 0)
	u.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding,
		metadata: {name: shop-viewer},
		subjects: [{kind: ServiceAccount, namespace: shop, name: ci}],
		roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}}`)
	// The garbage collector deletes this cluster-scoped object together with the namespace.
	u.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole,
		metadata: {name: shop-owner, %s}}`, ownedBy(shop))

	count := 0
	for _, o := range u.settledState() {
		if o.GetNamespace() == "shop" && !isRebuilt(o) {
			count++
		}
	}
	for ; count < *undoObjects; count++ {
		u.create(configManifest, "shop", fmt.Sprint("filler-", count), "", randomText(1000))
	}
}

// createNamespace returns when pods can be created in the namespace.
func (u *undoPlane) createNamespace(name string) *object {
	namespace := u.create(`{apiVersion: v1, kind: Namespace,
		metadata: {name: %s, labels: {team: %[1]s}, annotations: {contact: nobody}}}`, name)
	until(u.t, "the default service account exists", func(ctx context.Context) bool {
		_, err := u.client.CoreV1().ServiceAccounts(name).Get(ctx, "default", meta.GetOptions{})
		return err == nil
	})
	return namespace
}

// createPolicies creates the objects that admission reads, for which the order of a restore counts.
func (u *undoPlane) createPolicies() {
	u.create(`{apiVersion: v1, kind: Secret, metadata: {namespace: shop, name: registry},
		type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: "{}"}}`)
	u.patch(u.parse(`{apiVersion: v1, kind: ServiceAccount,
		metadata: {namespace: shop, name: default}}`), `imagePullSecrets: [{name: registry}]`)
	u.create(`{apiVersion: v1, kind: ServiceAccount, metadata: {namespace: shop, name: ci}}`)
	u.create(`{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, metadata:
		{namespace: shop, name: ci-token, annotations: {kubernetes.io/service-account.name: ci}}}`)
	// This pod is older than the LimitRange, so it lacks the default requests.
	u.create(`{apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: early},
		spec: {serviceAccountName: ci, containers: [{name: shell, image: shell}]}}`)
	u.create(`{apiVersion: v1, kind: LimitRange, metadata: {namespace: shop, name: defaults},
		spec: {limits: [{type: Container, defaultRequest: {cpu: 10m}}]}}`)
	quota := u.create(`{apiVersion: v1, kind: ResourceQuota, metadata: {namespace: shop, name: cap},
		spec: {hard: {pods: 10k, requests.cpu: 1k, services: 10k, persistentvolumeclaims: 10k}}}`)
	u.awaitField(quota, "status.used.pods", "1")
}

// createRollouts creates workloads with a history of revisions.
func (u *undoPlane) createRollouts() {
	// Pods never become ready, so only the strategy Recreate completes a rollout. The rolling
	// update stops halfway, with pods in two ReplicaSets.
	rolled := u.apply(deploymentManifest, "shop", "rolled", "", 1)
	u.patch(rolled, `spec: {strategy: {type: Recreate, rollingUpdate: null}}`)
	for _, version := range []int{1, 2, 3, 2} { // the last one is a rollback
		u.awaitRollout(u.apply(deploymentManifest, "shop", "rolled", "", version), "2")
	}
	u.awaitRollout(u.apply(deploymentManifest, "shop", "rolling", "", 1), "2")
	u.awaitRollout(u.apply(deploymentManifest, "shop", "rolling", "", 2), "1")

	set := u.createStatefulSet("shop", "db", 2, "updateStrategy: {type: OnDelete}")
	u.patch(set, `spec: {template: {spec: {containers: [{name: db, image: "db:2"}]}}}`)
	u.awaitField(set, "status.observedGeneration", "2")
}

func (u *undoPlane) awaitRollout(deployment *object, updatedReplicas string) {
	u.awaitField(deployment, "status.observedGeneration", field(deployment, "metadata.generation"))
	u.awaitField(deployment, "status.updatedReplicas", updatedReplicas)
}

func (u *undoPlane) createJobs() {
	cron := u.create(`{apiVersion: batch/v1, kind: CronJob, metadata: {namespace: shop, name: leap},
		spec: {schedule: "0 0 29 2 *", jobTemplate: {spec: {%s}}}}`, jobTemplate)
	u.createJob("shop", "running", "", "parallelism: 2")
	u.createJob("shop", "suspended", "", "suspend: true")
	u.finishJob(u.createJob("shop", "complete", "", ""), "Succeeded")
	u.finishJob(u.createJob("shop", "failed", "", ""), "Failed")
	u.finishJob(u.createJob("shop", "leap-1", ownedBy(cron), ""), "Succeeded")
}

func (u *undoPlane) createJob(namespace, name, metadata, spec string) *object {
	return u.create(`{apiVersion: batch/v1, kind: Job, metadata: {namespace: %s, name: %s, %s},
		spec: {backoffLimit: 0, %s, %s}}`, namespace, name, metadata, jobTemplate, spec)
}

// finishJob sets the phase of a Job's pod, as a kubelet would.
func (u *undoPlane) finishJob(job *object, phase string) {
	u.awaitField(job, "status.active", "1")
	pods, err := u.client.CoreV1().Pods("shop").List(u.t.Context(),
		meta.ListOptions{LabelSelector: "job-name=" + job.GetName()})
	must(u.t, err)
	u.patch(u.parse(`{apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: %s}}`,
		pods.Items[0].Name), "status: {phase: "+phase+"}", "status")
	until(u.t, job.GetName()+" has finished", func(context.Context) bool {
		return jobResult(u.get(job)) != ""
	})
}

func (u *undoPlane) createServices() {
	const ports = "ports: [{port: 80}]"
	u.create(serviceManifest, "shop", "headless", "clusterIP: None, selector: {app: db}, "+ports)
	u.create(serviceManifest, "shop", "node", "type: NodePort, selector: {app: rolled}, "+ports)
	// No controller rebuilds the endpoints of a Service without a selector.
	u.create(serviceManifest, "shop", "external", ports)
	u.create(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata:
		{namespace: shop, name: external, labels: {kubernetes.io/service-name: external}},
		addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}], %s}`, ports)
}

// createApp creates the objects of a typical application. A widget owns its Deployment and a
// gadget, and the gadget owns its ConfigMap.
func (u *undoPlane) createApp(namespace string, i int) {
	name := fmt.Sprint("app-", i)
	u.apply(widgetManifest, namespace, name, "finalizers: [example.com/cleanup]", 1)
	widget := u.apply(widgetManifest, namespace, name, "finalizers: [example.com/cleanup]", 2)
	u.patch(widget, fmt.Sprintf(`status: {phase: Ready, observedGeneration: 2, externalID: %q}`,
		randomText(8)), "status")
	gadget := u.create(`{apiVersion: example.com/v1, kind: Gadget,
		metadata: {namespace: %s, name: %s, %s}, spec: {}}`, namespace, name, ownedBy(widget))
	u.patch(gadget, `status: {phase: Ready}`, "status")
	u.create(configManifest, namespace, name+"-generated", ownedBy(gadget), randomText(200))
	u.create(deploymentManifest, namespace, name, ownedBy(widget), 1)
	u.apply(configManifest, namespace, name, "", randomText(2000))
	u.create(secretManifest, namespace, name, randomText(32))
	u.create(serviceManifest, namespace, name, "ports: [{port: 80}], selector: {app: "+name+"}")
	u.create(`{apiVersion: v1, kind: ServiceAccount, metadata: {namespace: %s, name: %s}}`,
		namespace, name)
	u.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: Role,
		metadata: {namespace: %s, name: %s},
		rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]}`, namespace, name)
	u.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding,
		metadata: {namespace: %s, name: %s}, subjects: [{kind: ServiceAccount, name: %[2]s}],
		roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: %[2]s}}`, namespace, name)
	if i%2 == 0 {
		u.createStatefulSet(namespace, name+"-db", 1, "")
		u.createJob(namespace, name+"-import", "", "")
	}
}

func (u *undoPlane) createStatefulSet(namespace, name string, replicas int, spec string) *object {
	for i := range replicas {
		u.createVolume(fmt.Sprint(namespace, "-", name, "-", i))
	}
	set := u.create(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {namespace: %s, name: %s},
		spec: {replicas: %d, podManagementPolicy: Parallel, selector: {matchLabels: {app: %[2]s}},
			template: {metadata: {labels: {app: %[2]s}},
				spec: {containers: [{name: db, image: db}]}},
			volumeClaimTemplates: [{metadata: {name: data}, spec: %[4]s}], %[5]s}}`,
		namespace, name, replicas, claimSpec, spec)
	u.awaitField(set, "status.replicas", fmt.Sprint(replicas))
	return set
}

// createClaim creates a volume and a claim, and returns the claim when it is bound.
func (u *undoPlane) createClaim(namespace, name string) *object {
	u.createVolume(namespace + "-" + name)
	return u.awaitField(u.create(claimManifest, namespace, name), "status.phase", "Bound")
}

func (u *undoPlane) createVolume(name string) {
	volume := u.create(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s},
		spec: {accessModes: [ReadWriteOnce], storageClassName: manual, capacity: {storage: 1Gi},
			persistentVolumeReclaimPolicy: Retain,
			csi: {driver: test, volumeHandle: %[1]s}}}`, name)
	u.awaitField(volume, "status.phase", "Available")
}

// awaitField returns the first version of an object in which a field has the given value.
func (u *undoPlane) awaitField(o *object, path, value string) *object {
	u.t.Helper()
	until(u.t, fmt.Sprintf("%s of %s is %s", path, keyOf(o), value), func(context.Context) bool {
		o = u.get(o)
		return field(o, path) == value
	})
	return o
}

// ownedBy returns the metadata of a dependent.
func ownedBy(owner *object) string {
	return fmt.Sprintf(`ownerReferences: [{apiVersion: %s, kind: %s, name: %s, uid: %q,
		controller: true, blockOwnerDeletion: true}]`,
		owner.GetAPIVersion(), owner.GetKind(), owner.GetName(), owner.GetUID())
}

// checkShopWorks checks what a comparison of the objects cannot show.
func (u *undoPlane) checkShopWorks() {
	for _, o := range []*object{
		u.parse(deploymentManifest, "shop", "rolled", "", 9),
		u.parse(configManifest, "shop", "app-0", "", 9),
		u.parse(widgetManifest, "shop", "app-0", "", 9),
	} {
		_, err := u.resourceOf(o).Apply(u.t.Context(), o.GetName(), o,
			meta.ApplyOptions{FieldManager: applyManager, DryRun: []string{meta.DryRunAll}})
		if err != nil {
			u.t.Errorf("the original manager cannot apply a change to %s: %v", keyOf(o), err)
		}
	}
	secret, err := u.client.CoreV1().Secrets("shop").Get(u.t.Context(), "ci-token",
		meta.GetOptions{})
	must(u.t, err)
	user, err := u.kubectl("auth", "whoami", "--token="+string(secret.Data["token"]))
	if err != nil || !strings.Contains(user, "system:serviceaccount:shop:ci") {
		u.t.Errorf("the token in ci-token does not authenticate its service account: %s", user)
	}
}
