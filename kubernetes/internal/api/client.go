package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path"
	"reflect"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

const (
	// maxRequests limits the requests in flight. The API server's priority and fairness rules slow
	// them down further where they have to.
	maxRequests = 16
	// maxConflicts limits the attempts to update an object that others keep changing.
	maxConflicts = 20
	// defaultRequestTimeout exceeds the API server's own limit of a minute.
	defaultRequestTimeout = 70 * time.Second
	pageObjects           = "500"
)

// ErrDeleted is returned by Modify if the object is gone after a conflict.
var ErrDeleted = errors.New("it has been deleted meanwhile")

// Client is safe for concurrent use.
type Client struct {
	rest *rest.RESTClient
	// resources caches a []metav1.APIResource for each schema.GroupVersion.
	resources sync.Map
}

// NewClient returns a client. It does not contact the server.
func NewClient(config *rest.Config) (*Client, error) {
	config = dynamic.ConfigFor(config)
	config.QPS = -1
	config.Timeout = cmp.Or(config.Timeout, defaultRequestTimeout)
	config.AcceptContentTypes = runtime.ContentTypeJSON
	config.ContentType = runtime.ContentTypeJSON
	client, err := rest.UnversionedRESTClientFor(config)
	return &Client{rest: client}, err
}

// Each calls do for all items, with a limited number at a time, and returns the first error.
func Each[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxRequests)
	for _, item := range items {
		group.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			return do(ctx, item)
		})
	}
	return group.Wait()
}

// Get returns an object, or nil if it does not exist. An empty version selects the preferred one.
func (c *Client) Get(
	ctx context.Context, ref stored.Ref, version string,
) (*unstructured.Unstructured, error) {
	if version == "" {
		preferred, err := c.preferredVersion(ctx, ref.Resource)
		if err != nil || preferred == "" {
			return nil, err
		}
		version = preferred
	}
	o, err := send(ctx, c.request(http.MethodGet, ref, version).Name(ref.Name))
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to get %v: %w", ref, err)
	}
	return o, nil
}

// List returns the objects of a resource in all namespaces.
func (c *Client) List(
	ctx context.Context, resource schema.GroupResource, version string,
) (all []unstructured.Unstructured, _ error) {
	next := ""
	for {
		var page unstructured.UnstructuredList
		req := c.request(http.MethodGet, stored.Ref{Resource: resource}, version)
		err := sendInto(ctx, req.Param("limit", pageObjects).Param("continue", next), &page)
		if err != nil {
			return nil, fmt.Errorf("failed to list %v: %w", resource, err)
		}
		all = append(all, page.Items...)
		next = page.GetContinue()
		if next == "" {
			return all, nil
		}
	}
}

// Create creates edited, which is a modified copy of original.
func (c *Client) Create(
	ctx context.Context, original *stored.Object, edited *unstructured.Unstructured, manager string,
) (*unstructured.Unstructured, error) {
	body, mediaType, err := original.Encode(edited)
	if err != nil {
		return nil, err
	}
	req := c.request(http.MethodPost, original.Ref, edited.GroupVersionKind().Version)
	req = req.Param("fieldManager", manager).SetHeader("Content-Type", mediaType)
	return send(ctx, req.Body(body))
}

// Modify edits a copy of an object and writes it, or one of its subresources, unless nothing has
// changed. After a conflict it edits the current object, provided that it has the same UID.
func (c *Client) Modify(
	ctx context.Context, ref stored.Ref, o *unstructured.Unstructured, manager string,
	edit func(*unstructured.Unstructured), subresource ...string,
) (*unstructured.Unstructured, error) {
	version, uid := o.GroupVersionKind().Version, o.GetUID()
	for attempt := 1; ; attempt++ {
		edited := o.DeepCopy()
		edit(edited)
		if reflect.DeepEqual(edited, o) {
			return o, nil
		}
		req := c.request(http.MethodPut, ref, version).Name(ref.Name).SubResource(subresource...)
		result, err := send(ctx, req.Param("fieldManager", manager).Body(edited))
		if !apierrors.IsConflict(err) || attempt == maxConflicts {
			return result, err
		}
		o, err = c.Get(ctx, ref, version)
		if err != nil {
			return nil, err
		}
		if o == nil || o.GetUID() != uid {
			return nil, ErrDeleted
		}
	}
}

// Delete deletes an object with its dependents, unless another has replaced it.
func (c *Client) Delete(ctx context.Context, ref stored.Ref, o *unstructured.Unstructured) error {
	body, err := json.Marshal(metav1.DeleteOptions{
		Preconditions:     metav1.NewUIDPreconditions(string(o.GetUID())),
		PropagationPolicy: new(metav1.DeletePropagationBackground),
	})
	if err != nil {
		return err
	}
	req := c.request(http.MethodDelete, ref, o.GroupVersionKind().Version).Name(ref.Name)
	return req.SetHeader("Content-Type", runtime.ContentTypeJSON).Body(body).Do(ctx).Error()
}

// Resources returns the resources of an API version. It returns none if that is not served.
func (c *Client) Resources(
	ctx context.Context, gv schema.GroupVersion,
) ([]metav1.APIResource, error) {
	if cached, ok := c.resources.Load(gv); ok {
		return cached.([]metav1.APIResource), nil
	}
	var list metav1.APIResourceList
	err := sendInto(ctx, c.rest.Get().AbsPath(pathOf(gv)), &list)
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("failed to discover the resources of %v: %w", gv, err)
	}
	c.resources.Store(gv, list.APIResources)
	return list.APIResources, nil
}

// Find returns the resource of a kind. ok is false if the server does not serve it.
func (c *Client) Find(
	ctx context.Context, kind schema.GroupVersionKind,
) (_ metav1.APIResource, ok bool, _ error) {
	resources, err := c.Resources(ctx, kind.GroupVersion())
	for _, r := range resources {
		if r.Kind == kind.Kind && !strings.Contains(r.Name, "/") {
			return r, true, nil
		}
	}
	return metav1.APIResource{}, false, err
}

// preferredVersion returns "" for a resource that is not served.
func (c *Client) preferredVersion(
	ctx context.Context, resource schema.GroupResource,
) (string, error) {
	group := metav1.APIGroup{Versions: []metav1.GroupVersionForDiscovery{{Version: "v1"}}}
	if resource.Group != "" {
		err := sendInto(ctx, c.rest.Get().AbsPath("apis", resource.Group), &group)
		if apierrors.IsNotFound(err) {
			return "", nil
		}
		if err != nil {
			return "", fmt.Errorf("failed to discover the versions of %s: %w", resource.Group, err)
		}
	}
	for _, v := range group.Versions {
		resources, err := c.Resources(ctx, resource.WithVersion(v.Version).GroupVersion())
		if err != nil {
			return "", err
		}
		for _, r := range resources {
			if r.Name == resource.Resource {
				return v.Version, nil
			}
		}
	}
	return "", nil
}

// IsWebhookDown reports whether a request failed because a webhook did not respond.
func IsWebhookDown(err error) bool {
	return IsTransient(err) && strings.Contains(err.Error(), "webhook")
}

// IsTransient reports whether the same request may succeed later.
func IsTransient(err error) bool {
	if _, isNetwork := errors.AsType[net.Error](err); isNetwork {
		return true
	}
	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return false
	}
	code := status.Status().Code
	return code == http.StatusTooManyRequests || code >= http.StatusInternalServerError
}

func pathOf(gv schema.GroupVersion) string {
	if gv.Group == "" {
		return path.Join("api", gv.Version)
	}
	return path.Join("apis", gv.Group, gv.Version)
}

func (c *Client) request(verb string, ref stored.Ref, version string) *rest.Request {
	return c.rest.Verb(verb).AbsPath(pathOf(ref.Resource.WithVersion(version).GroupVersion())).
		NamespaceIfScoped(ref.Namespace, ref.Namespace != "").Resource(ref.Resource.Resource)
}

func send(ctx context.Context, req *rest.Request) (*unstructured.Unstructured, error) {
	o := &unstructured.Unstructured{}
	if err := sendInto(ctx, req, o); err != nil {
		return nil, err
	}
	return o, nil
}

func sendInto(ctx context.Context, req *rest.Request, response any) error {
	result := req.Do(ctx)
	if err := result.Error(); err != nil {
		return err
	}
	body, _ := result.Raw()
	return json.Unmarshal(body, response)
}
