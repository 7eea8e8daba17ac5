package fakekubelet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Values of restartPolicy.
const (
	always = "Always"
	never  = "Never"
)

// Spec is the supported subset of a pod spec.
type Spec struct {
	// GraceSeconds is the termination grace period.
	GraceSeconds int `yaml:"terminationGracePeriodSeconds"`
	// Restart is the restart policy: Always or Never.
	Restart  string `yaml:"restartPolicy"`
	Security struct {
		User    int `yaml:"runAsUser"`
		Group   int `yaml:"runAsGroup"`
		FSGroup int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers []Container
	// Init must be empty; init containers are not supported.
	Init []any `yaml:"initContainers"`
}

// Container is the supported subset of a container spec.
type Container struct {
	Name, Image   string
	Command, Args []string
	Env           []Variable
	Ports         []struct {
		Name          string
		ContainerPort int `yaml:"containerPort"`
	}
	Startup   *Probe  `yaml:"startupProbe"`
	Liveness  *Probe  `yaml:"livenessProbe"`
	Readiness *Probe  `yaml:"readinessProbe"`
	Mounts    []Mount `yaml:"volumeMounts"`
	Security  struct {
		ReadOnlyRoot bool `yaml:"readOnlyRootFilesystem"`
	} `yaml:"securityContext"`
}

// Variable is an environment variable.
type Variable struct {
	Name, Value string
	From        struct {
		Field struct {
			Path string `yaml:"fieldPath"`
		} `yaml:"fieldRef"`
		Others map[string]any `yaml:",inline"`
	} `yaml:"valueFrom"`
}

// Mount is a volume mount.
type Mount struct {
	Name     string
	Path     string `yaml:"mountPath"`
	ReadOnly bool   `yaml:"readOnly"`
}

// Probe is an HTTP or TCP health check.
type Probe struct {
	HTTP struct{ Path, Port string } `yaml:"httpGet"`
	TCP  struct{ Port string }       `yaml:"tcpSocket"`
	// PeriodSeconds is the probe interval, and Failures is the consecutive failure threshold.
	PeriodSeconds int `yaml:"periodSeconds"`
	Failures      int `yaml:"failureThreshold"`
}

// port returns the probe's port name or number.
func (p *Probe) port() string { return cmp.Or(p.HTTP.Port, p.TCP.Port) }

// ParseSpec parses a pod spec in YAML or JSON.
func ParseSpec(text []byte) (Spec, error) {
	s := Spec{GraceSeconds: 30, Restart: always}
	if err := yaml.Unmarshal(text, &s); err != nil {
		return Spec{}, fmt.Errorf("failed to parse pod spec: %w", err)
	}
	return s, s.check()
}

// check applies defaults and rejects unsupported features.
func (s *Spec) check() error {
	if len(s.Init) > 0 || len(s.Containers) == 0 {
		return fmt.Errorf("%d init containers and %d containers: expected none and at least one",
			len(s.Init), len(s.Containers))
	}
	if s.Restart != always && s.Restart != never {
		return fmt.Errorf("restartPolicy is %s: expected %s or %s", s.Restart, always, never)
	}
	for _, c := range s.Containers {
		for _, v := range c.Env {
			if len(v.From.Others) > 0 {
				return fmt.Errorf("container %s: variable %s: valueFrom supports only fieldRef",
					c.Name,
					v.Name)
			}
		}
		for _, p := range []*Probe{c.Startup, c.Liveness, c.Readiness} {
			if p == nil {
				continue
			}
			if p.port() == "" || c.port(p.port()) == "" {
				return fmt.Errorf("container %s: probe uses undeclared port %q",
					c.Name, p.port())
			}
			p.PeriodSeconds = cmp.Or(p.PeriodSeconds, 10)
			p.Failures = cmp.Or(p.Failures, 3)
		}
	}
	return nil
}

// port resolves a port name or number to a declared port number, or "" if there is none.
func (c *Container) port(name string) string {
	for _, p := range c.Ports {
		if number := fmt.Sprint(p.ContainerPort); name == p.Name || name == number {
			return number
		}
	}
	return ""
}

// commandLine returns the container's command line for an image with the given entry point.
func (c *Container) commandLine(entry string, environ map[string]string) []string {
	line := []string{entry}
	if len(c.Command) > 0 {
		line = slices.Clone(c.Command)
	}
	line = append(line, c.Args...)
	for i := range line {
		line[i] = expand(line[i], environ)
	}
	return line
}

// expand replaces $(NAME) with the variable's value, if it is defined. $$ is a literal dollar sign.
func expand(text string, environ map[string]string) string {
	var out strings.Builder
	for {
		before, after, found := strings.Cut(text, "$")
		out.WriteString(before)
		name, rest, closed := strings.Cut(strings.TrimPrefix(after, "("), ")")
		value, known := environ[name]
		switch {
		case !found:
			return out.String()
		case strings.HasPrefix(after, "$"):
			out.WriteByte('$')
			text = after[1:]
		case strings.HasPrefix(after, "(") && closed && known:
			out.WriteString(value)
			text = rest
		default:
			out.WriteByte('$')
			text = after
		}
	}
}
