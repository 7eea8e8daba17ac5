package clientflags

import (
	"cmp"
	"context"
	"crypto/tls"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The defaults of the flags, and the environment variables that replace DefaultEndpoint.
const (
	DefaultEndpoint = "http://127.0.0.1:2379"
	DefaultTimeout  = 5 * time.Second
	EndpointsEnv    = "KVORUM_ENDPOINTS"
	EtcdctlEnv      = "ETCDCTL_ENDPOINTS"
)

// Flags holds the connection settings of a client command.
type Flags struct {
	// Endpoints is a comma-separated list of client addresses. If it is empty, List falls back to
	// other sources.
	Endpoints string
	// Timeout limits the wait for a response.
	Timeout time.Duration
	// PEM files, as in etcdctl's --cacert, --cert and --key.
	caFile, certFile, keyFile string
	insecureSkipVerify        bool
	user                      User
	cmd                       *cobra.Command
}

// Add registers all connection flags on cmd.
func (f *Flags) Add(cmd *cobra.Command) {
	f.cmd = cmd
	cmd.Flags().StringVar(&f.Endpoints, "endpoints", "",
		"comma-separated client addresses of the members (default: "+EndpointsEnv+
			" or "+EtcdctlEnv+", then the \"kvorum up\" cluster in ./"+updir.DefaultDir+
			", then "+DefaultEndpoint+")")
	cmd.Flags().DurationVar(&f.Timeout, "timeout", DefaultTimeout,
		"request timeout (env KVORUM_TIMEOUT or ETCDCTL_COMMAND_TIMEOUT)")
	f.AddSecurity(cmd)
}

// AddSecurity registers the TLS and authentication flags on cmd.
func (f *Flags) AddSecurity(cmd *cobra.Command) {
	f.user.Add(cmd)
	cmd.Flags().StringVar(&f.caFile, "cacert", "",
		"CA certificate file (PEM) for verifying the members; the system CAs are used by default "+
			"(env KVORUM_CACERT or ETCDCTL_CACERT)")
	cmd.Flags().StringVar(&f.certFile, "cert", "",
		"TLS client certificate file (env KVORUM_CERT or ETCDCTL_CERT)")
	cmd.Flags().StringVar(&f.keyFile, "key", "",
		"TLS client private key file (env KVORUM_KEY or ETCDCTL_KEY)")
	flagcheck.MarkPath(cmd.Flags(), "cacert", "cert", "key")
	cmd.Flags().BoolVar(&f.insecureSkipVerify, "insecure-skip-tls-verify", false,
		"do not verify the members' TLS certificates (env KVORUM_INSECURE_SKIP_TLS_VERIFY or "+
			"ETCDCTL_INSECURE_SKIP_TLS_VERIFY)")
}

// Open returns a client, a context that expires after Timeout, and a function that releases both.
func (f *Flags) Open(
	ctx context.Context,
) (*client.Client, context.Context, context.CancelFunc, error) {
	c, err := f.Client()
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	return c, ctx, func() { cancel(); _ = c.Close() }, nil
}

// Client returns a client for the endpoints that List returns.
func (f *Flags) Client() (*client.Client, error) {
	if err := f.CheckTimeout(); err != nil {
		return nil, err
	}
	return f.ClientOf(f.List())
}

// CheckTimeout reads Timeout from the environment if the flag is not set, and rejects a value that
// is not positive. Commands that use Timeout without Open or Client must call it.
func (f *Flags) CheckTimeout() error {
	if f.cmd != nil && !f.cmd.Flags().Changed("timeout") {
		if err := durationFromEnv(&f.Timeout, "KVORUM_TIMEOUT",
			"ETCDCTL_COMMAND_TIMEOUT"); err != nil {
			return err
		}
	}
	if f.Timeout <= 0 {
		return usage.Errorf("invalid --timeout %v: must be a positive duration, such as 5s",
			f.Timeout)
	}
	return nil
}

// ClientOf returns a client for the given endpoints, with the TLS settings and credentials from the
// flags.
func (f *Flags) ClientOf(endpoints []string) (*client.Client, error) {
	cfg, err := f.Config(endpoints)
	if err != nil {
		return nil, err
	}
	c, err := client.Open(cfg)
	if err != nil {
		return nil, &usage.Error{Err: err}
	}
	return c, nil
}

// Config returns the client configuration for the given endpoints, including TLS settings and
// credentials.
func (f *Flags) Config(endpoints []string) (client.Config, error) {
	if err := cmp.Or(f.checkEndpointsEnv(), f.checkUnambiguous()); err != nil {
		return client.Config{}, err
	}
	tlsConfig, err := f.tls(endpoints)
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.Config{Endpoints: endpoints, TLS: tlsConfig}
	if err := durationFromEnv(&cfg.ConnectTimeout, "KVORUM_DIAL_TIMEOUT",
		"ETCDCTL_DIAL_TIMEOUT"); err != nil {
		return client.Config{}, err
	}
	cfg.User, cfg.Password, err = f.user.Credentials()
	return cfg, err
}

// checkEndpointsEnv rejects a variable that would select the endpoints if it were not empty. The
// next source is usually another cluster.
func (f *Flags) checkEndpointsEnv() error {
	if f.cmd == nil || f.Endpoints != "" { // without Add, the caller has its own endpoints
		return nil
	}
	for _, name := range []string{EndpointsEnv, EtcdctlEnv} {
		text, isSet := os.LookupEnv(name)
		switch {
		case text != "":
			return nil
		case isSet:
			return usage.Errorf("%s is empty: set it to the members' addresses, or unset it", name)
		}
	}
	return nil
}

// durationFromEnv sets d from the first of the named environment variables that is not empty.
func durationFromEnv(d *time.Duration, names ...string) error {
	for _, name := range names {
		text := os.Getenv(name)
		if text == "" {
			continue
		}
		given, err := time.ParseDuration(text)
		if err != nil || given <= 0 {
			return usage.Errorf("invalid %s %q: expected a positive duration with a unit, such "+
				"as 5s",
				name, text)
		}
		*d = given
		return nil
	}
	return nil
}

// tls returns the TLS configuration, or nil if no flag, variable or endpoint scheme requires TLS.
func (f *Flags) tls(endpoints []string) (*tls.Config, error) {
	o := tlsconfig.Options{
		TrustedCAFile: flagOrEnv(f.caFile, "CACERT"), CertFile: flagOrEnv(f.certFile, "CERT"),
		KeyFile:            flagOrEnv(f.keyFile, "KEY"),
		InsecureSkipVerify: f.insecureSkipVerify,
	}
	if text := flagOrEnv("", "INSECURE_SKIP_TLS_VERIFY"); text != "" && !f.insecureSkipVerify {
		on, err := strconv.ParseBool(text)
		if err != nil {
			return nil, usage.Errorf("invalid KVORUM_INSECURE_SKIP_TLS_VERIFY %q: expected true "+
				"or false",
				text)
		}
		o.InsecureSkipVerify = on
	}
	wanted := o.TrustedCAFile != "" || o.HasCertificate() || o.InsecureSkipVerify
	for _, e := range endpoints {
		wanted = wanted || strings.HasPrefix(e, "https://") || strings.HasPrefix(e, "unixs://")
	}
	if !wanted {
		return nil, nil
	}
	config, err := o.Client()
	if err != nil {
		return nil, usage.Errorf("--cacert, --cert and --key: %w", err)
	}
	return config(), nil
}

// flagOrEnv returns the first nonempty value among flag, $KVORUM_name and $ETCDCTL_name.
func flagOrEnv(flag, name string) string {
	return cmp.Or(flag, os.Getenv("KVORUM_"+name), os.Getenv("ETCDCTL_"+name))
}

// List returns the endpoints from the first available source: the flag, the environment, the
// "kvorum up" cluster in the working directory, or DefaultEndpoint.
func (f *Flags) List() []string {
	for _, text := range []string{f.Endpoints, os.Getenv(EndpointsEnv), os.Getenv(EtcdctlEnv)} {
		if text != "" {
			return netutil.SplitAddress(text)
		}
	}
	if urls := updir.Endpoints(updir.DefaultDir); urls != nil {
		return urls
	}
	return []string{DefaultEndpoint}
}

// Given returns the connection flags of the command line, without a password, for use in a
// suggested command. It adds endpoints from the environment: those may have been set for only this
// command, and the suggestion must not reach another cluster.
func (f *Flags) Given() (args []string) {
	user := f.user.user
	if flagOrEnv(f.user.password, "PASSWORD") == "" {
		user, _, _ = strings.Cut(user, ":")
	}
	for _, flag := range [][2]string{
		{"endpoints", flagOrEnv(f.Endpoints, "ENDPOINTS")}, {"cacert", f.caFile},
		{"cert", f.certFile}, {"key", f.keyFile}, {"user", user},
	} {
		if flag[1] != "" {
			args = append(args, "--"+flag[0]+"="+flag[1])
		}
	}
	if f.insecureSkipVerify {
		args = append(args, "--insecure-skip-tls-verify")
	}
	return args
}
