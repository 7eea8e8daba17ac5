package applications

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/template"

	"github.com/kvorum/kvorum/lab/harness"
)

// programsVariable names a directory for the installed programs, instead of the user's cache.
const programsVariable = "KVORUM_TEST_PROGRAMS"

// program is a published package that install.sh installs.
type program struct{ name, version string }

// path returns the path of one of the program's files.
func (p program) path(t testing.TB, file string) string {
	dir := os.Getenv(programsVariable)
	if dir == "" {
		cache, err := os.UserCacheDir()
		harness.Must(t, err)
		dir = filepath.Join(cache, "kvorum", "applications")
	}
	return filepath.Join(dir, p.name+"-"+p.version, file)
}

// install installs the programs that are missing.
func install(t testing.TB, programs ...program) {
	for _, p := range programs {
		marker := p.path(t, ".installed")
		if _, err := os.Stat(marker); err == nil {
			continue
		}
		t.Logf("installing %s %s", p.name, p.version)
		cmd := exec.CommandContext(t.Context(), "./install.sh", p.name, p.version, p.path(t, ""))
		_, err := harness.Run(cmd)
		harness.Must(t, err)
		harness.Must(t, os.WriteFile(marker, nil, 0o600))
	}
}

// host is the place of one application in a lab. Its exported fields are for templates.
type host struct {
	lab *lab
	// Dir is the working directory. With TLS, it has ca.crt, app.crt and app.key.
	Dir string
	// URLs and Addresses list the members, comma-separated.
	URLs, Addresses string
	// User and Password are empty without authentication.
	User, Password string
	TLS            bool
	client         *http.Client
}

func (l *lab) host(a application) *host {
	name := regexp.MustCompile(`[^\w.]+`).ReplaceAllString(a.String(), "-")
	h := &host{
		lab: l, Dir: filepath.Join(l.Dir, name), TLS: l.TLS != nil,
		URLs: strings.Join(l.Endpoints(), ","), Addresses: strings.Join(l.Addresses(), ","),
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: h.dial}
	h.client = &http.Client{Transport: transport}
	harness.Must(l.T, os.Mkdir(h.Dir, 0o700))
	if l.setup.auth {
		h.User, h.Password = user, password
	}
	if h.TLS {
		for _, file := range []string{"ca.crt", "clients/app.crt", "clients/app.key"} {
			harness.Must(l.T, os.Link(l.initFile(file), filepath.Join(h.Dir, filepath.Base(file))))
		}
	}
	return h
}

// write writes a configuration file. The template has the host as .Host, and own as .Own.
func (h *host) write(name, text string, own any) {
	var b strings.Builder
	funcs := template.FuncMap{"split": strings.Split}
	t := template.Must(template.New(name).Funcs(funcs).Parse(text))
	harness.Must(h.lab.T, t.Execute(&b, map[string]any{"Host": h, "Own": own}))
	harness.Must(h.lab.T, os.WriteFile(filepath.Join(h.Dir, name), []byte(b.String()), 0o600))
}

// command prepares a command in the network of the applications.
func (h *host) command(ctx context.Context, line ...string) *exec.Cmd {
	prefix := []string{"ip", "netns", "exec", h.lab.network.Namespace(applicationHost)}
	cmd := h.lab.Command(ctx, append(prefix, line...)...)
	cmd.Dir = h.Dir
	// No proxy or credential of this machine may reach an application.
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + h.Dir, "ENDPOINTS=" + h.URLs,
		"PASSWORD=" + h.Password,
	}
	return cmd
}

// daemon prepares a command that runs until the test ends, and logs to NAME.log. It has its own
// process namespace, so that no child survives it. line may start with more options of unshare.
func (h *host) daemon(name string, line ...string) *exec.Cmd {
	unshare := []string{"unshare", "--pid", "--ipc", "--fork", "--kill-child", "--mount-proc"}
	cmd := h.command(h.lab.Ctx, slices.Concat(unshare, line)...)
	log, err := os.Create(filepath.Join(h.Dir, name+".log"))
	harness.Must(h.lab.T, err)
	cmd.Stdout, cmd.Stderr = log, log
	h.lab.T.Cleanup(func() {
		_ = cmd.Wait() // it has been killed
		_ = log.Close()
	})
	return cmd
}

func (h *host) start(name string, line ...string) {
	harness.Must(h.lab.T, h.daemon(name, line...).Start())
}

// countLogged returns a function that counts the matches of a regexp in the application's logs.
func (h *host) countLogged(pattern string) func() int {
	re := regexp.MustCompile(pattern)
	return func() (n int) {
		logs, _ := filepath.Glob(filepath.Join(h.Dir, "*.log")) // the pattern is valid
		for _, log := range logs {
			text, err := os.ReadFile(log)
			if err != nil {
				h.lab.T.Error(err)
			}
			n += len(re.FindAll(text, -1))
		}
		return n
	}
}

func (h *host) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = h.lab.network.Within(applicationHost, func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// request sends an HTTP request to a port of the application. headers are names and values.
func (h *host) request(
	ctx context.Context, method string, port int, path, body string, headers ...string,
) (string, error) {
	url := fmt.Sprintf("http://127.0.0.1:%d/%s", port, path)
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := h.client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode/100 != 2 {
		return "", fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return string(text), err
}

// numbersIn returns the numbers that the first group of a regexp matches in a text.
func numbersIn(text, pattern string) (numbers []int) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		n, _ := strconv.Atoi(match[1]) // the group matches only digits
		numbers = append(numbers, n)
	}
	return numbers
}
