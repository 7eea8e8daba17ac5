package kubernetes

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

// services stands in for kube-proxy and cluster DNS. It forwards connections and resolves names
// based on EndpointSlices.
type services struct {
	a           *agent
	all, slices cache.Store

	mu        sync.Mutex
	listeners map[string]net.Listener // by address; guarded by mu
}

func serveServices(t *testing.T, a *agent) {
	t.Helper()
	s := &services{a: a, listeners: make(map[string]net.Listener)}
	s.slices = watch(a, a.client.DiscoveryV1().RESTClient(), "endpointslices",
		&discovery.EndpointSlice{}, func(*discovery.EndpointSlice, bool) {})
	s.all = watch(a, a.client.CoreV1().RESTClient(), "services", &core.Service{}, s.onService)
	closeNames, err := fakekubelet.ServeNames(s.lookup)
	must(t, err)
	t.Cleanup(func() { _ = closeNames() })
}

// onService opens a service's ports, or closes them if it was deleted.
func (s *services) onService(service *core.Service, gone bool) {
	if service.Spec.ClusterIP == core.ClusterIPNone {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, port := range service.Spec.Ports {
		address := net.JoinHostPort(service.Spec.ClusterIP, fmt.Sprint(port.Port))
		listener := s.listeners[address]
		switch {
		case gone && listener != nil:
			_ = listener.Close()
			delete(s.listeners, address)
		case !gone && listener == nil:
			listener, err := net.Listen("tcp", address)
			if err != nil {
				s.a.t.Errorf("the service %s: %v", service.Name, err)
				continue
			}
			s.listeners[address] = listener
			go s.accept(listener, service, port.Name)
		}
	}
}

func (s *services) accept(listener net.Listener, service *core.Service, port string) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go s.forward(conn.(*net.TCPConn), service, port)
	}
}

// forward proxies a connection to a random ready pod, or resets it if there is none.
func (s *services) forward(from *net.TCPConn, service *core.Service, port string) {
	defer from.Close()
	var at []string
	s.endpoints(service.Namespace, service.Name,
		func(e discovery.Endpoint, slice *discovery.EndpointSlice) {
			for _, p := range slice.Ports {
				if *p.Name == port {
					at = append(at, net.JoinHostPort(e.Addresses[0], fmt.Sprint(*p.Port)))
				}
			}
		})
	if len(at) == 0 {
		_ = from.SetLinger(0)
		return
	}
	conn, err := net.DialTimeout("tcp", at[rand.IntN(len(at))], workTimeout)
	if err != nil {
		_ = from.SetLinger(0)
		return
	}
	to := conn.(*net.TCPConn)
	defer to.Close()
	var both sync.WaitGroup
	both.Go(func() { _, _ = io.Copy(to, from); _ = to.CloseWrite() })
	both.Go(func() { _, _ = io.Copy(from, to); _ = from.CloseWrite() })
	both.Wait()
}

// endpoints calls notify for each ready endpoint of a service.
func (s *services) endpoints(
	namespace, name string, notify func(discovery.Endpoint, *discovery.EndpointSlice),
) {
	for _, o := range s.slices.List() {
		slice := o.(*discovery.EndpointSlice)
		if slice.Namespace != namespace || slice.Labels[discovery.LabelServiceName] != name {
			continue
		}
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready == nil || *e.Conditions.Ready {
				notify(e, slice)
			}
		}
	}
}

// lookup resolves services, and the pods of headless services.
func (s *services) lookup(name string) (at []netip.Addr, found bool) {
	name, ok := strings.CutSuffix(name, ".svc.cluster.local")
	parts := strings.Split(name, ".")
	if !ok || len(parts) < 2 || len(parts) > 3 {
		return nil, false
	}
	namespace, name, host := parts[len(parts)-1], parts[len(parts)-2], parts[0]
	o, found, err := s.all.GetByKey(namespace + "/" + name)
	if err != nil || !found {
		return nil, false
	}
	if ip := o.(*core.Service).Spec.ClusterIP; ip != core.ClusterIPNone {
		a, err := netip.ParseAddr(ip)
		return []netip.Addr{a}, err == nil && len(parts) == 2
	}
	s.endpoints(namespace, name, func(e discovery.Endpoint, _ *discovery.EndpointSlice) {
		if len(parts) == 3 && (e.Hostname == nil || *e.Hostname != host) {
			return
		}
		if a, err := netip.ParseAddr(e.Addresses[0]); err == nil {
			at = append(at, a)
		}
	})
	return at, len(at) > 0 || len(parts) == 2
}
