package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/lab/harness/kube"
)

const (
	apiVerbsTitle = "Kubernetes verbs, one caller in a busy cluster"
	// apiEvents is the number of Events in a list. The API server does not cache that resource.
	apiEvents = 500
	// apiCollection is the number of ConfigMaps that one request deletes.
	apiCollection = 10
)

// verbTarget is the state of one pass through apiVerbs.
type verbTarget struct {
	*apiServer
	name string // of the pod, and of the label of the ConfigMaps
	pod  string // the latest JSON of the pod
	// events decodes the watch of the pod.
	watch  io.Closer
	events *json.Decoder
}

func (t *verbTarget) podPath() string { return namespacePath + "pods/" + t.name }

// call sends a request whose response is the pod.
func (t *verbTarget) call(ctx context.Context, method, path, mediaType, body string) (err error) {
	t.pod, err = kube.ReadAll(t.SendAs(ctx, method, path, mediaType, body))
	return err
}

// apiVerbs lists the timed requests in the order in which one pod passes through them. prepare, if
// set, is not timed.
var apiVerbs = []struct {
	name         string
	prepare, run func(context.Context, *verbTarget) error
}{
	{name: "create", run: func(ctx context.Context, t *verbTarget) error {
		return t.call(ctx, http.MethodPost, namespacePath+"pods", kube.JSONType, fmt.Sprintf(
			`{"metadata":{"name":%q,"labels":{"step":"created"}},"spec":%s}`, t.name, podSpec("1")))
	}},
	{name: "get", run: func(ctx context.Context, t *verbTarget) error {
		return t.Expect(ctx, t.podPath(), t.name)
	}},
	{name: "list", run: func(ctx context.Context, t *verbTarget) error {
		return t.Expect(ctx, namespacePath+"pods?limit=500", t.name)
	}},
	{name: "update", run: func(ctx context.Context, t *verbTarget) error {
		changed := strings.Replace(t.pod, `"step":"created"`, `"step":"updated"`, 1)
		return t.call(ctx, http.MethodPut, t.podPath(), kube.JSONType, changed)
	}},
	{name: "patch", run: func(ctx context.Context, t *verbTarget) error {
		return t.call(ctx, http.MethodPatch, t.podPath(), kube.MergePatchType,
			`{"metadata":{"labels":{"step":"patched"}}}`)
	}},
	{name: "apply", run: func(ctx context.Context, t *verbTarget) error {
		return t.call(ctx, http.MethodPatch, t.podPath()+"?fieldManager=bench", kube.ApplyPatchType,
			`{"apiVersion":"v1","kind":"Pod","metadata":{"labels":{"applied":"yes"}}}`)
	}},
	{name: "watch a patch", prepare: openWatch, run: awaitPatch},
	{name: "delete", run: func(ctx context.Context, t *verbTarget) error {
		return t.call(ctx, http.MethodDelete, t.podPath(), kube.JSONType, "")
	}},
	{
		name: fmt.Sprintf("delete a collection of %d", apiCollection),
		prepare: func(ctx context.Context, t *verbTarget) (err error) {
			for i := range apiCollection {
				_, createErr := kube.ReadAll(t.Send(ctx, http.MethodPost, namespacePath+"configmaps",
					fmt.Sprintf(`{"metadata":{"name":"%s-%d","labels":{"of":%[1]q}}}`, t.name, i)))
				err = errors.Join(err, createErr)
			}
			return err
		},
		run: func(ctx context.Context, t *verbTarget) error {
			path := namespacePath + "configmaps?labelSelector=of=" + t.name
			return t.call(ctx, http.MethodDelete, path, kube.JSONType, "")
		},
	},
	{
		name: fmt.Sprintf("list %d uncached Events", apiEvents),
		run: func(ctx context.Context, t *verbTarget) error {
			return t.Expect(ctx, namespacePath+"events", fmt.Sprint("event-", apiEvents-1))
		},
	},
}

// openWatch waits for the first event of a watch. Kubernetes 1.38 starts a watch at the next tick
// of a 100 ms timer, so timing that would show only how early in the period the other verbs end.
func openWatch(ctx context.Context, t *verbTarget) error {
	watch, err := t.Send(ctx, http.MethodGet, namespacePath+"pods?watch=1", "")
	if err != nil {
		return err
	}
	t.watch = watch
	t.events = json.NewDecoder(watch)
	return t.events.Decode(new(struct{}))
}

// awaitPatch changes the pod, and waits until its watch has reported the change.
func awaitPatch(ctx context.Context, t *verbTarget) error {
	defer t.watch.Close()
	err := t.call(ctx, http.MethodPatch, t.podPath(), kube.MergePatchType,
		`{"metadata":{"labels":{"step":"watched"}}}`)
	var event json.RawMessage
	for err == nil && !strings.Contains(string(event), `"step":"watched"`) {
		err = t.events.Decode(&event)
	}
	return err
}

// measureAPIVerbs times each verb of the Kubernetes API while another resource is written.
func measureAPIVerbs(ctx context.Context, s *session) error {
	loads, stop, err := s.startAPILoads(ctx, true)
	defer stop()
	if err != nil {
		return err
	}
	const event = `,"involvedObject":{"kind":"Pod","namespace":"default","name":"app"},` +
		`"reason":"Pulled","message":"The container image is already present on the machine"`
	for _, l := range loads {
		for i := range apiEvents {
			if err := l.server.Create(ctx, "events", fmt.Sprint("event-", i), event); err != nil {
				return err
			}
		}
	}
	lines := make([]line, len(apiVerbs))
	for i, verb := range apiVerbs {
		lines[i] = line{
			Condition: apiVerbsTitle, Metric: verb.name + ", p50, ms", Format: "%.1f", AtMost: 1,
			Values: map[string][]float64{},
		}
	}
	if _, err := alternateVerbs(ctx, loads, apiWarmUp); err != nil {
		return err
	}
	for n := range s.runs {
		s.progress.step("%s: run %d of %d", s.part, n+1, s.runs)
		var run map[string][][]time.Duration
		err := s.unthrottled(ctx, func() (err error) {
			run, err = alternateVerbs(ctx, loads, s.steady)
			return err
		})
		if err != nil {
			return err
		}
		for name, byVerb := range run {
			for i, took := range byVerb {
				lines[i].Values[name] = append(lines[i].Values[name], millisAt(took, 50))
			}
		}
	}
	return s.record(lines...)
}

// alternateVerbs returns the latencies of each system, by verb.
func alternateVerbs(
	ctx context.Context, loads []*apiLoad, d time.Duration,
) (map[string][][]time.Duration, error) {
	run := map[string][][]time.Duration{}
	for _, l := range loads {
		run[l.name] = make([][]time.Duration, len(apiVerbs))
	}
	return run, eachSecond(loads, d, func(l *apiLoad, seed uint64) error {
		return l.sendVerbsForASecond(ctx, seed, run[l.name])
	})
}

// sendVerbsForASecond passes pods through apiVerbs beside the writes of Secrets.
func (l *apiLoad) sendVerbsForASecond(
	ctx context.Context, seed uint64, byVerb [][]time.Duration,
) error {
	ctx, cancel := context.WithTimeout(ctx, drainMax)
	defer cancel()
	written := make(chan error, 1)
	go func() {
		written <- scatter(seed, apiWriteRate, new([]time.Duration), func() error {
			return l.server.Create(ctx, "secrets", strconv.FormatUint(rand.Uint64(), 36), "")
		})
	}()
	var err error
	for err == nil && len(written) == 0 {
		err = passThroughVerbs(ctx, l.server, byVerb)
	}
	return errors.Join(err, <-written)
}

func passThroughVerbs(ctx context.Context, a *apiServer, byVerb [][]time.Duration) error {
	t := &verbTarget{apiServer: a, name: "p" + strconv.FormatUint(rand.Uint64(), 36)}
	for i, verb := range apiVerbs {
		if verb.prepare != nil {
			if err := verb.prepare(ctx, t); err != nil {
				return err
			}
		}
		began := time.Now()
		if err := verb.run(ctx, t); err != nil {
			return fmt.Errorf("%s: %w", verb.name, err)
		}
		byVerb[i] = append(byVerb[i], time.Since(began))
	}
	return nil
}
