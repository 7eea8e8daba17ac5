package runner

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"

	"github.com/kvorum/kvorum/internal/util/secret"
)

// GaugeFlags returns the command-line arguments of the member at endpoint, without the program name
// and with secrets redacted. Kvorum and etcd both expose them without authentication; for other
// servers, Flags returns nil. Settings from the environment or a configuration file are not
// included.
func GaugeFlags(ctx context.Context, endpoint string, config *tls.Config) []string {
	c := newClient(config)
	defer c.CloseIdleConnections()
	body, err := get(ctx, c, urlOf(endpoint, config)+"/debug/vars")
	if err != nil {
		return nil
	}
	defer body.Close()
	var vars struct{ Cmdline []string }
	err = json.NewDecoder(io.LimitReader(body, maxMetricsBytes)).Decode(&vars)
	if err != nil || len(vars.Cmdline) == 0 {
		return nil
	}
	secret.HideArguments(vars.Cmdline)
	return vars.Cmdline[1:]
}
