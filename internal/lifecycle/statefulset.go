package lifecycle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

const (
	// accountDir is where Kubernetes mounts the service account credentials.
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// requestTimeout and maxResponseBytes limit one API request.
	requestTimeout   = 3 * time.Second
	maxResponseBytes = 4 << 20
	// canStopAnnotation of the StatefulSet sets Pods.CanStopTimeout.
	canStopAnnotation = "kvorum/can-stop-timeout"
)

// ErrSetUnavailable is returned, wrapped, if Kubernetes responds that it is failing or overloaded.
// Other errors can be permanent, for example because of a network policy.
var ErrSetUnavailable = errors.New("the API server is temporarily unavailable")

// StatefulSet is the StatefulSet that runs this member. Its methods are safe for concurrent use.
type StatefulSet struct {
	name string
	// ordinal is this pod's ordinal.
	ordinal int
	// api is the URL of the API server. dir contains token, ca.crt and namespace.
	api, dir string
}

// NewStatefulSet returns the StatefulSet with the given name, which must contain the pod named
// member. It sends no request.
func NewStatefulSet(name, member string) (*StatefulSet, error) {
	s := &StatefulSet{name: name, dir: accountDir}
	var ok bool
	if s.ordinal, ok = s.ordinalOf(member); !ok {
		return nil, fmt.Errorf("the pods of StatefulSet %s are named %s-0, %s-1 and so on, but "+
			"this member is named %s: set --name to the pod name", name, name, name, member)
	}
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: " +
			"the member must run in a Kubernetes pod")
	}
	s.api = "https://" + net.JoinHostPort(host, port)
	return s, nil
}

// Ordinal returns the ordinal of this member's pod.
func (s *StatefulSet) Ordinal() int { return s.ordinal }

// ordinalOf returns the ordinal in a pod name, and whether the pod belongs to this set.
func (s *StatefulSet) ordinalOf(name string) (int, bool) {
	digits, ok := strings.CutPrefix(name, s.name+"-")
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && strconv.Itoa(n) == digits && n >= 0
}

// Pods is the desired range of pods.
type Pods struct {
	set *StatefulSet
	// first and count define the range of ordinals. If count is 0, no pod is considered scaled
	// down.
	first, count int
	// ordered is set if each pod starts only once the previous one is ready.
	ordered bool
	// claim is the name of the first volume claim template, or empty.
	claim string
	// canStop is the value of canStopAnnotation.
	canStop string
}

// CanStopTimeout returns how long a terminating pod may wait until the cluster can do without it.
// It is 0 if all pods are being stopped.
func (p Pods) CanStopTimeout() (time.Duration, error) {
	if p.count == 0 || p.canStop == "" {
		return 0, nil
	}
	timeout, err := time.ParseDuration(p.canStop)
	if err != nil {
		return 0, fmt.Errorf("invalid annotation %s: %w: specify a duration such as 60s",
			canStopAnnotation, err)
	}
	return timeout, nil
}

// First returns the ordinal of the first pod.
func (p Pods) First() int { return p.first }

// Concurrent returns how many pods Kubernetes starts before any is ready, or 0 if that is unknown.
func (p Pods) Concurrent() int {
	if p.ordered {
		return 1
	}
	return p.count
}

// Gone reports whether the named pod has been scaled down. A set that is scaled to zero or deleted
// is considered paused, and keeps all its members. Gone is false for names outside this set.
func (p Pods) Gone(name string) bool {
	if p.count == 0 {
		return false
	}
	n, ok := p.set.ordinalOf(name)
	return ok && (n < p.first || n >= p.first+p.count)
}

// object holds the fields of the StatefulSet that this package reads.
type object struct {
	Metadata struct {
		DeletionTimestamp string            `json:"deletionTimestamp"`
		Annotations       map[string]string `json:"annotations"`
	} `json:"metadata"`
	Spec struct {
		Replicas *int `json:"replicas"`
		Ordinals struct {
			Start int `json:"start"`
		} `json:"ordinals"`
		Policy string `json:"podManagementPolicy"`
		Claims []struct {
			Metadata struct {
				Name string `json:"name"`
			} `json:"metadata"`
		} `json:"volumeClaimTemplates"`
	} `json:"spec"`
}

// Pods fetches the desired range of pods from Kubernetes.
func (s *StatefulSet) Pods(ctx context.Context) (Pods, error) {
	body, err := s.get(ctx)
	if err != nil || body == nil { // a deleted set has no scaled-down pods
		return Pods{set: s}, err
	}
	var a object
	if err := json.Unmarshal(body, &a); err != nil {
		return Pods{}, fmt.Errorf("read StatefulSet %s: %w", s.name, err)
	}
	switch {
	case a.Metadata.DeletionTimestamp != "":
		return Pods{set: s}, nil
	case a.Spec.Replicas == nil:
		return Pods{}, fmt.Errorf("read StatefulSet %s: the response has no spec.replicas",
			s.name)
	}
	pods := Pods{set: s, first: a.Spec.Ordinals.Start, count: *a.Spec.Replicas}
	pods.canStop = a.Metadata.Annotations[canStopAnnotation]
	if pods.ordered = a.Spec.Policy == "OrderedReady"; len(a.Spec.Claims) > 0 {
		pods.claim = a.Spec.Claims[0].Metadata.Name
	}
	return pods, nil
}

// HasRetainedVolume reports whether the first pod starts alone, although the volume claim of a
// second exists. It returns false if the pod lacks the permission.
func (s *StatefulSet) HasRetainedVolume(ctx context.Context, pods Pods) (bool, error) {
	if pods.Concurrent() != 1 || pods.claim == "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	claim := fmt.Sprintf("%s-%s-%d", pods.claim, s.name, pods.first+1)
	req, client, err := s.request(ctx, "/api/v1", "persistentvolumeclaims", claim)
	if err != nil {
		return false, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
		return true, nil
	case http.StatusNotFound, http.StatusForbidden:
		return false, nil
	}
	return false, fmt.Errorf("failed to get the claim %s from Kubernetes: %w", claim, errorOf(resp))
}

func errorOf(resp *http.Response) error {
	if resp.StatusCode == http.StatusTooManyRequests ||
		resp.StatusCode >= http.StatusInternalServerError {
		return fmt.Errorf("%s: %w", resp.Status, ErrSetUnavailable)
	}
	return errors.New(resp.Status)
}

// PeerURLs returns a function that derives another pod's peer URLs from those of this pod. All pods
// have their names in one DNS domain, which changes if the set is restored into another namespace.
func (s *StatefulSet) PeerURLs(own []string) func(pod string) []string {
	self := fmt.Sprintf("://%s-%d.", s.name, s.ordinal)
	return func(pod string) (urls []string) {
		_, inSet := s.ordinalOf(pod)
		for _, u := range own {
			if scheme, domain, found := strings.Cut(u, self); found && inSet {
				urls = append(urls, scheme+"://"+pod+"."+domain)
			}
		}
		return urls
	}
}

// get returns the StatefulSet as JSON, or nil if it does not exist.
func (s *StatefulSet) get(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, client, err := s.request(ctx, "/apis/apps/v1", "statefulsets", s.name)
	if err != nil {
		return nil, fmt.Errorf("failed to get StatefulSet %s from Kubernetes: %w", s.name, err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("failed to get StatefulSet %s from Kubernetes: %w", s.name, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read StatefulSet %s: %w", s.name, err)
	case resp.StatusCode == http.StatusNotFound:
		return nil, nil
	case resp.StatusCode == http.StatusForbidden || resp.StatusCode == http.StatusUnauthorized:
		return nil, fmt.Errorf("failed to get StatefulSet %s from Kubernetes: %s: grant the "+
			"pod's service account the get permission on it, as deploy/kubernetes/kvorum.yaml does",
			s.name, resp.Status)
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("failed to get StatefulSet %s from Kubernetes: %w", s.name,
			errorOf(resp))
	}
	return body, nil
}

// request builds the API request. It rereads the credentials each time, because Kubernetes rotates
// them.
func (s *StatefulSet) request(
	ctx context.Context, group, resource, name string,
) (*http.Request, *http.Client, error) {
	token, err1 := os.ReadFile(filepath.Join(s.dir, "token"))
	namespace, err2 := os.ReadFile(filepath.Join(s.dir, "namespace"))
	trusted, err3 := tlsconfig.Options{TrustedCAFile: filepath.Join(s.dir, "ca.crt")}.Client()
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, nil, fmt.Errorf("%w: the pod needs a service account with "+
			"automountServiceAccountToken enabled", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.api+
		group+"/namespaces/"+url.PathEscape(strings.TrimSpace(string(namespace)))+
		"/"+resource+"/"+url.PathEscape(name), nil)
	if err != nil {
		return nil, nil, err
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return req, &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: trusted(),
	}}, nil
}
