package harness

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

// loginTimeout limits one attempt of a new client to authenticate.
const loginTimeout = 10 * time.Second

// quickRedial replaces gRPC's backoff, which would notice a restart only after seconds.
var quickRedial = grpc.WithConnectParams(grpc.ConnectParams{
	Backoff: backoff.Config{
		BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, MaxDelay: 100 * time.Millisecond,
	},
	MinConnectTimeout: loginTimeout,
})

// ErrNoMetric is returned by Member.Metric if the member does not export the series.
var ErrNoMetric = errors.New("no such metric")

// ClientConfig returns the configuration of a client with the cluster's credentials, which
// reconnects quickly.
func (c *Cluster) ClientConfig(endpoints ...string) clientv3.Config {
	return clientv3.Config{
		Endpoints: endpoints, Logger: zap.NewNop(), DialTimeout: loginTimeout, TLS: c.TLS,
		Username: c.User, Password: c.Password, DialOptions: []grpc.DialOption{quickRedial},
	}
}

// ClientConfig is like Cluster.ClientConfig, for this member only.
func (m *Member) ClientConfig() clientv3.Config {
	cfg := m.Cluster.ClientConfig(m.Endpoint())
	if m.Dial != nil {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(m.Dial))
	}
	return cfg
}

// Connect returns a new client. With authentication, it waits for a quorum.
func (c *Cluster) Connect(endpoints ...string) *clientv3.Client {
	c.T.Helper()
	return c.connect(c.ClientConfig(endpoints...))
}

func (c *Cluster) connect(cfg clientv3.Config) (client *clientv3.Client) {
	c.T.Helper()
	c.Until("a client connects", func(context.Context) (err error) {
		client, err = clientv3.New(cfg)
		return err
	})
	c.T.Cleanup(func() { _ = client.Close() })
	return client
}

// Connect returns an etcd client that logs nothing. Unlike Cluster.Connect, it keeps the default
// backoff, as applications do.
func Connect(t testing.TB, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	cfg.Logger = zap.NewNop()
	c, err := clientv3.New(cfg)
	Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Clients returns the result of Etcd for each member.
func (c *Cluster) Clients() (clients []*clientv3.Client) {
	c.T.Helper()
	for _, m := range c.Members {
		clients = append(clients, m.Etcd())
	}
	return clients
}

// NewConn opens a plaintext connection without credentials, which never retries a request.
func (m *Member) NewConn(defaults ...grpc.CallOption) *grpc.ClientConn {
	m.Cluster.T.Helper()
	conn, err := grpc.NewClient("passthrough:///"+m.Client, append(m.ClientConfig().DialOptions,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(append(defaults, grpc.MaxCallRecvMsgSize(1<<30))...))...)
	Must(m.Cluster.T, err)
	m.Cluster.T.Cleanup(func() { _ = conn.Close() })
	return conn
}

// clientKey holds the settings whose change invalidates a member's client.
type clientKey struct {
	endpoint, user string
	tls            *tls.Config
}

// Etcd returns a shared client of this member, with the cluster's current credentials.
func (m *Member) Etcd() *clientv3.Client {
	m.Cluster.T.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if key := (clientKey{m.Endpoint(), m.Cluster.User, m.Cluster.TLS}); key != m.clientKey {
		m.client, m.clientKey = m.Cluster.connect(m.ClientConfig()), key
	}
	return m.client
}

// Maintenance uses the connection of Etcd. That client's own methods open a new one for each call.
func (m *Member) Maintenance() clientv3.Maintenance {
	client := m.Etcd()
	remote := clientv3.RetryMaintenanceClient(client, client.ActiveConnection())
	return clientv3.NewMaintenanceFromMaintenanceClient(remote, client)
}

// Status requests the member's status.
func (m *Member) Status(ctx context.Context) (*clientv3.StatusResponse, error) {
	return m.Maintenance().Status(ctx, "")
}

// Header waits until the member serves a linearizable read, and returns the response's header.
// For a temporary learner, the read is serializable.
func (m *Member) Header() *pb.ResponseHeader {
	m.Cluster.T.Helper()
	client := m.Etcd()
	var resp *clientv3.GetResponse
	m.Cluster.Until(m.Name+" serves reads", func(ctx context.Context) (err error) {
		resp, err = client.Get(ctx, "health")
		if errors.Is(err, rpctypes.Error(rpctypes.ErrGRPCNotSupportedForLearner)) {
			resp, err = client.Get(ctx, "health", clientv3.WithSerializable())
		}
		return err
	})
	return resp.Header
}

// Get requests a path from the member's endpoint, with the cluster's credentials.
func (m *Member) Get(ctx context.Context, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.Endpoint()+path, nil)
	if err != nil {
		return "", err
	}
	if m.Cluster.User != "" {
		req.SetBasicAuth(m.Cluster.User, m.Cluster.Password)
	}
	return m.Do(req)
}

// GetJSON is like Get, and decodes the response.
func (m *Member) GetJSON(ctx context.Context, path string, response any) error {
	text, err := m.Get(ctx, path)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), response)
}

// Do sends a request on a new connection and returns the body. A status other than 200 is an error.
func (m *Member) Do(req *http.Request) (string, error) {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: m.Cluster.TLS}
	if m.Dial != nil {
		transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			return m.Dial(ctx, address)
		}
	}
	resp, err := (&http.Client{Transport: transport, Timeout: m.Cluster.Poll.Timeout}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s on %s: %s: %.500s", req.URL.Path, m.Name, resp.Status, body)
	}
	return string(body), err
}

// Metric returns the value of a series, which is a name followed by any labels.
func (m *Member) Metric(ctx context.Context, series string) (float64, error) {
	text, err := m.Get(ctx, "/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("%s on %s: %w", series, m.Name, ErrNoMetric)
}

// AwaitMetric waits until a series has a value on every member.
func (c *Cluster) AwaitMetric(series string, want float64) {
	c.T.Helper()
	for _, m := range c.Members {
		c.Until(fmt.Sprint(series, " is ", want), func(ctx context.Context) error {
			got, err := m.Metric(ctx, series)
			if err == nil && got != want {
				err = fmt.Errorf("%s reports %v", m.Name, got)
			}
			return err
		})
	}
}
