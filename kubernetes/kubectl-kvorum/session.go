package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/pflag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/kubernetes/internal/api"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/source"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// session holds the flags that all commands share, and the connections that they select.
type session struct {
	in          io.Reader
	out, errOut io.Writer
	progress    *terminal.Progress

	rules     *clientcmd.ClientConfigLoadingRules
	overrides clientcmd.ConfigOverrides

	servers, caFile, certFile, keyFile string
	snapshot, prefix, encryptionFile   string

	past history.Reader
}

func newSession(in io.Reader, out, errOut io.Writer) *session {
	return &session{
		in: in, out: terminal.Escaping(out), errOut: terminal.Escaping(errOut),
		progress: terminal.NewProgress(errOut),
	}
}

// identity is an object that exists in every cluster, and is never deleted.
var identity = stored.NamespaceRef("kube-system")

func (s *session) addFlags(flags *pflag.FlagSet) {
	s.rules = clientcmd.NewDefaultClientConfigLoadingRules()
	flags.StringVar(&s.rules.ExplicitPath, "kubeconfig", "", "kubeconfig `file` to use")
	names := clientcmd.RecommendedConfigOverrideFlags("")
	names.ContextOverrideFlags.Namespace.ShortName = "n"
	kubectl := pflag.NewFlagSet("", pflag.ContinueOnError)
	clientcmd.BindOverrideFlags(&s.overrides, kubectl, names)
	kubectl.VisitAll(func(f *pflag.Flag) {
		f.Hidden = f.Name != "namespace" && f.Name != "context" // "kubectl options" lists the rest
		flags.AddFlag(f)
	})
	flags.StringVar(&s.servers, "etcd-servers", "", "comma-separated client `URLs` of Kvorum or "+
		"etcd (env KVORUM_ENDPOINTS or ETCDCTL_ENDPOINTS)")
	flags.StringVar(&s.caFile, "etcd-cafile", "",
		"CA certificate `file` of the store (env KVORUM_CACERT or ETCDCTL_CACERT)")
	flags.StringVar(&s.certFile, "etcd-certfile", "",
		"TLS client certificate `file` for the store (env KVORUM_CERT or ETCDCTL_CERT)")
	flags.StringVar(&s.keyFile, "etcd-keyfile", "",
		"TLS client private key `file` for the store (env KVORUM_KEY or ETCDCTL_KEY)")
	flags.StringVar(&s.prefix, "etcd-prefix", "/registry", "key `prefix` of the API server")
	flags.StringVar(&s.snapshot, "snapshot", "",
		"read the past from this snapshot `file` instead of the running store")
	flags.StringVar(&s.encryptionFile, "encryption-provider-config", "",
		"the API server's encryption configuration `file`, for reading encrypted objects")
}

// rejectEmptyFlags catches an unset shell variable, which would otherwise select the default
// namespace, cluster or moment.
func rejectEmptyFlags(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		list, isList := f.Value.(pflag.SliceValue)
		isEmptyText := f.Value.Type() == "string" && f.Value.String() == ""
		if isEmptyText || (isList && len(list.GetSlice()) == 0) {
			err = usage.Errorf("--%s is empty: specify a value, or omit the flag", f.Name)
		}
	})
	return err
}

func (s *session) close() {
	if s.past.Source != nil {
		_ = s.past.Source.Close() // it was only read
	}
}

func (s *session) kubeconfig() clientcmd.ClientConfig {
	return clientcmd.NewNonInteractiveDeferredLoadingClientConfig(s.rules, &s.overrides)
}

// namespace returns the selected namespace, and whether a flag has selected it.
func (s *session) namespace() (name string, isExplicit bool, err error) {
	name, isExplicit, err = s.kubeconfig().Namespace()
	if clientcmd.IsEmptyConfig(err) {
		return "default", false, nil // reading a snapshot needs no cluster
	}
	return name, isExplicit, err
}

func (s *session) restConfig() (*rest.Config, error) {
	config, err := s.kubeconfig().ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		return nil, usage.Errorf("found no kubeconfig: set KUBECONFIG, or specify --kubeconfig")
	}
	if err != nil {
		return nil, err
	}
	config.WarningHandler = rest.NoWarnings{} // they would repeat for each object
	return config, nil
}

func (s *session) codec(ctx context.Context) (_ *stored.Codec, err error) {
	if s.past.Codec == nil {
		s.past.Codec, err = stored.NewCodec(ctx, s.prefix, s.encryptionFile)
	}
	if err != nil {
		return nil, usage.Errorf("--encryption-provider-config: %w", err)
	}
	return s.past.Codec, nil
}

// reader opens the store once, and checks that it has a Kubernetes cluster.
func (s *session) reader(ctx context.Context) (*history.Reader, error) {
	r := &s.past
	codec, err := s.codec(ctx)
	if err != nil || r.Source != nil {
		return r, err
	}
	r.Source, err = s.openSource(ctx, codec.Layout)
	if err != nil {
		return nil, err
	}
	latest, err := r.Source.Revision(ctx, moment.Moment{})
	if err != nil {
		return nil, err
	}
	// Otherwise, a wrong prefix or logical cluster would look like a cluster without accidents.
	values, err := r.Values(ctx, latest, history.Selection{identity})
	if err == nil && len(values) == 0 {
		err = fmt.Errorf("the store has no Kubernetes cluster under %s: check --etcd-prefix, and "+
			"that the store is the one in the API server's --etcd-servers", codec.Layout)
	}
	return r, err
}

func (s *session) openSource(ctx context.Context, layout stored.Layout) (source.Source, error) {
	if s.snapshot != "" && s.servers != "" {
		return nil, usage.Errorf("--snapshot and --etcd-servers are mutually exclusive: omit one")
	}
	if s.snapshot != "" {
		defer s.progress.ShowElapsed("Checking the snapshot")()
		return source.OpenSnapshot(s.snapshot)
	}
	servers := flagOrEnv(s.servers, "ENDPOINTS")
	if servers == "" {
		return nil, usage.Errorf("no source of the past: specify --etcd-servers with the API " +
			"server's value, set KVORUM_ENDPOINTS, or specify --snapshot")
	}
	config := client.Config{Endpoints: netutil.SplitAddress(servers)}
	config.User, config.Password = flagOrEnv("", "USER"), flagOrEnv("", "PASSWORD")
	if config.Password == "" {
		config.User, config.Password, _ = strings.Cut(config.User, ":")
	}
	options := tlsconfig.Options{
		TrustedCAFile: flagOrEnv(s.caFile, "CACERT"),
		CertFile:      flagOrEnv(s.certFile, "CERT"),
		KeyFile:       flagOrEnv(s.keyFile, "KEY"),
	}
	hasSecureScheme := strings.Contains(servers, "s://") // https or unixs
	if options.TrustedCAFile != "" || options.HasCertificate() || hasSecureScheme {
		newTLS, err := options.Client()
		if err != nil {
			return nil, usage.Errorf("--etcd-cafile, --etcd-certfile and --etcd-keyfile: %w", err)
		}
		config.TLS = newTLS()
	}
	return source.Connect(ctx, config, string(layout), func(doneBytes, totalBytes int64) {
		s.progress.Show("Reading the archive: %s of at most %s", terminal.Size(doneBytes),
			terminal.Size(totalBytes))
	})
}

func flagOrEnv(flag, name string) string {
	return cmp.Or(flag, os.Getenv("KVORUM_"+name), os.Getenv("ETCDCTL_"+name))
}

// cluster is the Kubernetes cluster that a command changes.
type cluster struct {
	*api.Client
	host string
	uid  types.UID // of identity
}

func (s *session) cluster(ctx context.Context) (*cluster, error) {
	config, err := s.restConfig()
	if err != nil {
		return nil, err
	}
	c := &cluster{host: config.Host}
	c.Client, err = api.NewClient(config)
	if err != nil {
		return nil, err
	}
	live, err := c.Get(ctx, identity, "v1")
	if apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("%w: use the kubeconfig of a cluster administrator", err)
	}
	if err != nil {
		return nil, err
	}
	if live == nil {
		return nil, fmt.Errorf("the API server %s has no namespace kube-system", c.host)
	}
	c.uid = live.GetUID()
	return c, nil
}

// checkSource keeps one cluster's objects out of another, which a wrong context would cause.
func (c *cluster) checkSource(ctx context.Context, r *history.Reader) error {
	latest, err := r.Source.Revision(ctx, moment.Moment{})
	if err != nil {
		return err
	}
	o, err := r.Object(ctx, latest, identity)
	if err == nil && o.GetUID() != c.uid {
		err = fmt.Errorf("the store belongs to another Kubernetes cluster than the API server %s: "+
			"check --context, and --etcd-servers or --snapshot", c.host)
	}
	return err
}

// warn prints what the output lacks.
func (s *session) warn(messages ...string) {
	s.progress.End()
	for _, message := range messages {
		fmt.Fprintln(s.errOut, "Warning:", message)
	}
}
