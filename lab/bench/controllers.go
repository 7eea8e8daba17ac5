package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/lab/harness/kube"
)

const (
	controllersTitle = "Kubernetes controller manager"
	rolloutPods      = 1000
	// kubeletWorkers is the number of pods whose status is reported at the same time.
	kubeletWorkers = 16
)

// measureControllers times what a user waits for after kubectl has returned.
func measureControllers(ctx context.Context, s *session) error {
	loads, stop, err := s.startAPILoads(ctx, true)
	defer stop()
	if err != nil {
		return err
	}
	byName := map[string]*apiLoad{}
	for _, l := range loads {
		if err := l.server.startControllers(ctx); err != nil {
			return fmt.Errorf("%s: failed to start the controller manager: %w", l.name, err)
		}
		byName[l.name] = l
	}
	pods := s.scaled(rolloutPods)
	var lines []line
	for _, metric := range []string{
		"a new Deployment of %d pods, s", "a rolling update of %d pods, s",
		"deletion of a namespace with %d pods, s",
	} {
		lines = append(lines, line{
			Condition: controllersTitle, Metric: fmt.Sprintf(metric, pods), Format: "%.1f", AtMost: 1,
		})
	}
	return s.compare(ctx, lines, func(sub subject) ([]float64, error) {
		l := byName[sub.name]
		seconds, err := l.server.rollOut(ctx, pods)
		return seconds, errors.Join(err, l.bed.awaitIdle(ctx))
	})
}

// startControllers starts the controller manager, which runs until the API server is closed.
func (a *apiServer) startControllers(ctx context.Context) error {
	// With its default of 20 requests a second, the controller manager would time only itself.
	err := a.StartComponent("kube-controller-manager", "--kube-api-qps=10000",
		"--kube-api-burst=10000")
	if err != nil {
		return err
	}
	return a.Await(ctx, namespacePath+"serviceaccounts/default", "default")
}

// rollOut returns the seconds for which a new Deployment, its update and the deletion of its
// namespace keep the controllers busy.
func (a *apiServer) rollOut(ctx context.Context, pods int) (seconds []float64, err error) {
	name := fmt.Sprint("rollout-", time.Now().UnixNano())
	namespace := "/api/v1/namespaces/" + name
	deployment := "/apis/apps/v1/namespaces/" + name + "/deployments/app"
	_, err = kube.ReadAll(a.Send(ctx, http.MethodPost, "/api/v1/namespaces",
		fmt.Sprintf(`{"metadata":{"name":%q}}`, name)))
	if err != nil {
		return nil, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var kubelet sync.WaitGroup
	defer kubelet.Wait()
	defer fail(nil)
	kubelet.Go(func() { fail(a.runKubelet(ctx, namespace)) })

	apply := func(generation int) func() error {
		return func() error {
			_, err := kube.ReadAll(a.SendAs(ctx, http.MethodPatch, deployment+"?fieldManager=bench",
				kube.ApplyPatchType, fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"Deployment",
				"metadata":{"name":"app"},"spec":{"replicas":%d,"selector":{"matchLabels":{"app":"app"}},
				"template":{"metadata":{"labels":{"app":"app"}},"spec":%s}}}`,
					pods, podSpec(fmt.Sprint(generation)))))
			if err != nil {
				return err
			}
			// The API server writes the fields of a status in this order.
			return a.Await(ctx, deployment+"?resourceVersion=0", fmt.Sprintf(
				`"observedGeneration":%d,"replicas":%d,"updatedReplicas":%[2]d,`+
					`"readyReplicas":%[2]d,"availableReplicas":%[2]d`, generation, pods))
		}
	}
	remove := func() error {
		if _, err := kube.ReadAll(a.Send(ctx, http.MethodDelete, namespace, "")); err != nil {
			return err
		}
		return a.Await(ctx, "/api/v1/namespaces?resourceVersion=0&fieldSelector=metadata.name="+name,
			`"items":[]`)
	}
	for _, step := range []func() error{apply(1), apply(2), remove} {
		began := time.Now()
		if err := step(); err != nil {
			return nil, errors.Join(err, context.Cause(ctx))
		}
		seconds = append(seconds, time.Since(began).Seconds())
	}
	return seconds, nil
}

// runKubelet reports each new pod of a namespace as ready, until ctx is canceled.
func (a *apiServer) runKubelet(ctx context.Context, namespace string) error {
	const ready = `{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}`
	watch, err := a.Send(ctx, http.MethodGet, namespace+"/pods?watch=1&resourceVersion=0", "")
	if err != nil {
		return err
	}
	defer watch.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	context.AfterFunc(ctx, func() { _ = watch.Close() }) // ends the loop below
	slots := make(chan struct{}, kubeletWorkers)
	for events := json.NewDecoder(watch); ; {
		var e struct {
			Type   string
			Object struct{ Metadata struct{ Name string } }
		}
		if err := events.Decode(&e); err != nil {
			err = errors.Join(err, context.Cause(ctx))
			return fmt.Errorf("the watch of the pods failed: %w", err)
		}
		if e.Type != "ADDED" {
			continue
		}
		// The watch must not wait for a slot, or the API server would close it as too slow.
		go func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			_, err := kube.ReadAll(a.SendAs(ctx, http.MethodPatch,
				namespace+"/pods/"+e.Object.Metadata.Name+"/status", kube.MergePatchType, ready))
			// A controller may delete a pod before it has become ready.
			if err != nil && !strings.Contains(err.Error(), `"reason":"NotFound"`) {
				fail(err)
			}
		}()
	}
}
