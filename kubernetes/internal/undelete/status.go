package undelete

import (
	"context"
	"fmt"
	"maps"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Kubernetes' controllers observe the status of most objects again. That of a Job or a CronJob
// records work that must not be repeated, and that of a custom resource can hold anything, such as
// the ID of a cloud resource.

func (item *Item) isJob() bool { return item.Ref.Resource.String() == "jobs.batch" }

// statusOf returns the status to restore, or nil.
func (a *Applier) statusOf(item *Item) map[string]any {
	status, _ := item.original.Object["status"].(map[string]any)
	isRecord := item.Ref.Resource.Group == "batch" || stored.IsCustom(item.Ref.Resource)
	if len(status) == 0 || !isRecord {
		return nil
	}
	status = replaceUIDs(a, status)
	// The generation starts again at 1. An operator would take a higher one for work that is done.
	for _, holder := range append(listOf(status, "conditions"), status) {
		if _, ok := holder["observedGeneration"].(int64); ok {
			holder["observedGeneration"] = int64(0)
		}
	}
	if item.isJob() {
		forgetPods(status)
		addInterimConditions(status)
	}
	if item.isJob() && !isFinished(item.original) {
		delete(status, "startTime") // its deadline must not count the time that it was deleted
	}
	if item.isEarlier && item.Ref.Resource.String() == "cronjobs.batch" {
		delete(status, "lastScheduleTime") // it would repeat a run that came after the moment
	}
	return status
}

// interimConditions maps the final conditions of a Job to those that must precede them.
var interimConditions = map[any]string{"Complete": "SuccessCriteriaMet", "Failed": "FailureTarget"}

func isFinished(job *stored.Object) bool {
	return slices.ContainsFunc(listOf(job.Object, "status", "conditions"),
		func(c map[string]any) bool {
			return interimConditions[c["type"]] != "" && c["status"] == "True"
		})
}

// addInterimConditions makes the status of a Job that finished before Kubernetes 1.31 valid.
func addInterimConditions(status map[string]any) {
	conditions := listOf(status, "conditions")
	for _, final := range conditions {
		name := interimConditions[final["type"]]
		isPresent := slices.ContainsFunc(conditions, func(c map[string]any) bool {
			return c["type"] == name
		})
		if name != "" && final["status"] == "True" && !isPresent {
			interim := maps.Clone(final)
			interim["type"] = name
			status["conditions"] = append([]any{interim}, status["conditions"].([]any)...)
		}
	}
}

// forgetPods keeps only the results of a Job's pods, which do not return.
func forgetPods(status map[string]any) {
	for _, result := range []string{"succeeded", "failed"} {
		count, _ := status[result].(int64)
		uncounted, _, _ := unstructured.NestedSlice(status, "uncountedTerminatedPods", result)
		status[result] = count + int64(len(uncounted))
	}
	status["uncountedTerminatedPods"] = map[string]any{}
	for _, running := range []string{"active", "ready", "terminating"} {
		status[running] = int64(0)
	}
}

func (a *Applier) restoreStatus(ctx context.Context, item *Item) error {
	status := a.statusOf(item)
	if status == nil {
		return nil
	}
	isWritten := false
	err := a.update(ctx, item, func(live *unstructured.Unstructured) {
		isWritten = item.mayWriteStatus(live)
		if isWritten {
			live.Object["status"] = status
		}
	}, "status")
	switch {
	case apierrors.IsNotFound(err):
		// There is no such subresource, so the creation has set the status.
	case apierrors.IsInvalid(err) && item.isJob():
		return fmt.Errorf("it stays suspended, because its progress was rejected: %w", err)
	case apierrors.IsInvalid(err):
		item.note("its status was rejected: %v", err)
	case err != nil:
		return err
	case !isWritten && !item.isJob():
		item.note("its controller has written a new status, which is kept")
	}
	return nil
}

// mayWriteStatus is false once a controller has reported something newer.
func (item *Item) mayWriteStatus(live *unstructured.Unstructured) bool {
	if item.isJob() {
		return fields.Lookup(live.Object, fields.Path{"spec", "suspend"}) == true
	}
	return !slices.ContainsFunc(live.GetManagedFields(), func(m metav1.ManagedFieldsEntry) bool {
		return m.Subresource == "status" && m.Manager != Manager
	})
}
