package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// electionAnnotation records which election has labeled a pod. Pods of other applications
// may have the same label, from their own elector or from their manifest.
//
// A pod can lead several elections, so each label has its own annotation: this name
// followed by a hash of the label name. The plain name is written as well, for earlier
// releases during a rolling upgrade.
const electionAnnotation = "kvorum.dev/leader-of"

// podLabel maintains a label that, within an election, only the leader's pod has, so that a Service
// can route all traffic to the leader.
type podLabel struct {
	pods        client.PodInterface
	pod         string // this instance's pod
	election    string // NAMESPACE/NAME
	name, value string
	log         *slog.Logger
}

// parseLabel parses NAME=VALUE.
func parseLabel(text string) (name, value string, err error) {
	name, value, found := strings.Cut(text, "=")
	problems := validation.IsQualifiedName(name)
	problems = append(problems, validation.IsValidLabelValue(value)...)
	if !found || len(problems) > 0 {
		return "", "", fmt.Errorf("%q: expected a Kubernetes label as NAME=VALUE, such as "+
			"role=leader",
			text)
	}
	return name, value, nil
}

// relabelInterval is how often the leader reapplies its label, in case it was removed.
const relabelInterval = 30 * time.Second

// runMove moves the label from the election's other pods to this pod, then reapplies it
// periodically until ctx is canceled.
func (l *podLabel) runMove(ctx context.Context) {
	for step := l.move; ; {
		err := step(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := relabelInterval
		if err == nil {
			step = func(ctx context.Context) error { return l.set(ctx, l.pod, &l.value) }
		} else {
			l.log.Warn("failed to label the leader's pod; retrying", "pod", l.pod, "reason", err)
			pause = pollInterval
		}
		if !wait.For(ctx, pause) {
			return
		}
	}
}

func (l *podLabel) move(ctx context.Context) error {
	others, err := l.pods.List(ctx, meta.ListOptions{
		LabelSelector: labels.Set{l.name: l.value}.String(),
	})
	if err != nil {
		return err
	}
	for _, pod := range others.Items {
		owner := cmp.Or(pod.Annotations[l.annotation()], pod.Annotations[electionAnnotation])
		if pod.Name == l.pod || owner != l.election {
			continue
		}
		// The pod may have been relabeled or recreated since it was listed.
		if err := l.patch(ctx, pod.Name, pod.ResourceVersion, nil); err != nil {
			return err
		}
	}
	return l.set(ctx, l.pod, &l.value)
}

// annotation returns the name of the annotation that records the owner of this label.
func (l *podLabel) annotation() string {
	sum := sha256.Sum256([]byte(l.name))
	return fmt.Sprintf("%s-%x", electionAnnotation, sum[:6])
}

// remove removes the label from this pod. If that fails, the next leader removes it.
func (l *podLabel) remove(ctx context.Context) {
	if err := l.set(ctx, l.pod, nil); err != nil {
		l.log.Warn("failed to remove the leader label from this pod; the next leader will remove "+
			"it", "pod", l.pod,
			"reason", err)
	}
}

// set applies the label to a pod, or removes it if value is nil.
func (l *podLabel) set(ctx context.Context, pod string, value *string) error {
	return l.patch(ctx, pod, "", value)
}

// patch is like set, but if resourceVersion is not empty, it succeeds only if the pod still has
// that version.
func (l *podLabel) patch(ctx context.Context, pod, resourceVersion string, value *string) error {
	holder := &l.election
	if value == nil {
		holder = nil
	}
	metadata := map[string]any{
		"labels":      map[string]*string{l.name: value},
		"annotations": map[string]*string{electionAnnotation: holder, l.annotation(): holder},
	}
	if resourceVersion != "" {
		metadata["resourceVersion"] = resourceVersion
	}
	patch, err := json.Marshal(map[string]any{"metadata": metadata})
	if err != nil {
		return err
	}
	_, err = l.pods.Patch(ctx, pod, types.MergePatchType, patch, meta.PatchOptions{})
	if value == nil && errors.IsNotFound(err) {
		return nil // the pod was deleted, and its label with it
	}
	return err
}
