package stacks

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"text/template"

	"github.com/kvorum/kvorum/lab/harness"
)

// proxy describes how to run a reverse proxy. Each configuration is the product's usual one for
// gRPC, with room for large headers. It tries another member only if a connection is refused.
type proxy struct {
	// command is followed by the path of the configuration file.
	command []string
	file    string
	config  string
	// readyPath, if set, gets status 404 until the proxy has loaded its routes.
	readyPath string
}

var nginx = proxy{
	command: []string{"nginx", "-e", "stderr", "-c"}, file: "nginx.conf", config: `
daemon off;
master_process off;
pid {{.Dir}}/nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path {{.Dir}}/nginx;
  proxy_temp_path {{.Dir}}/nginx;
  fastcgi_temp_path {{.Dir}}/nginx;
  uwsgi_temp_path {{.Dir}}/nginx;
  scgi_temp_path {{.Dir}}/nginx;
  large_client_header_buffers 4 256k;
  upstream members {
    {{range .Members}}server {{.}} max_fails=0;
    {{end}}keepalive 8;
  }
  server {
    listen {{.Listen}} http2;
    location / { grpc_pass grpc://members; }
  }
}
`}

var haproxy = proxy{
	command: []string{"haproxy", "-db", "-f"}, file: "haproxy.cfg", config: `
global
  maxconn 100
  nbthread 1
  tune.bufsize 262144
defaults
  mode http
  timeout connect 5s
  timeout client 10m
  timeout server 10m
  retries 3
  option redispatch 1
listen members
  bind {{.Listen}} proto h2
  balance roundrobin
{{range $i, $address := .Members}}  server m{{$i}} {{$address}} proto h2
{{end}}`}

// Traefik reads its static and its dynamic configuration from the same file here.
var traefik = proxy{
	command: []string{"traefik", "--configFile"}, file: "traefik.yaml",
	readyPath: "/proxy-ready", config: `
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints:
  grpc: {address: "{{.Listen}}", transport: {respondingTimeouts: {readTimeout: 0}}}
providers:
  file: {filename: "{{.Dir}}/traefik.yaml", watch: false}
http:
  routers:
    members: {rule: 'PathPrefix("/")', service: members, middlewares: [retry]}
    ready: {rule: 'Path("/proxy-ready")', service: noop@internal, priority: 100}
  middlewares:
    retry: {retry: {attempts: 6}}
  services:
    members:
      loadBalancer:
        servers: [{{range .Members}}{url: "h2c://{{.}}"}, {{end}}]
`}

// start runs the proxy in front of all members, and returns its address.
func (p proxy) start(c *harness.Cluster) string {
	listen, path := harness.Ports(c.T, 1)[0], filepath.Join(c.Dir, p.file)
	var config strings.Builder
	harness.Must(c.T, template.Must(template.New(p.file).Parse(p.config)).Execute(&config,
		map[string]any{"Dir": c.Dir, "Listen": listen, "Members": c.Addresses()}))
	harness.Must(c.T, os.WriteFile(path, []byte(config.String()), 0o600))
	startProcess(c, p.command[0], append(p.command, path))
	awaitListener(c, listen)
	if p.readyPath != "" {
		c.UntilTrue("the proxy has loaded its routes", func() bool {
			resp, err := http.Get("http://" + listen + p.readyPath)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusNotFound
		})
	}
	return listen
}

func awaitListener(c *harness.Cluster, address string) {
	c.Until(address+" accepts connections", func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
