package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// blocks maps the nested sections of a configuration file to their keys, and those to flag names. A
// key that maps to "" is accepted and ignored.
var blocks = map[string]map[string]string{
	"client-transport-security": {
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file",
		"client-key-file":  "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file",
		"auto-tls":   "auto-tls",
		"allowed-cn": "client-cert-allowed-cn", "allowed-hostname": "client-cert-allowed-hostname",
		"crl-file":                     "client-crl-file",
		"skip-client-san-verification": "",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file",
		"client-cert-file": "peer-client-cert-file",
		"client-key-file":  "peer-client-key-file", "client-cert-auth": "peer-client-cert-auth",
		"trusted-ca-file": "peer-trusted-ca-file",
		"auto-tls":        "peer-auto-tls", "allowed-cn": "peer-cert-allowed-cn",
		"allowed-hostname":             "peer-cert-allowed-hostname",
		"crl-file":                     "peer-crl-file",
		"skip-client-san-verification": "peer-skip-client-san-verification",
	},
	"socket-options": {
		"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address",
	},
	"discovery-config": {"endpoints": "discovery-endpoints", "token": "discovery-token"},
	"discovery-config.client": {
		"endpoints": "discovery-endpoints", "request-timeout": "discovery-request-timeout",
		"dial-timeout": "discovery-dial-timeout", "keepalive-time": "discovery-keepalive-time",
		"keepalive-timeout": "discovery-keepalive-timeout",
	},
	"discovery-config.client.secure": {
		"cert": "discovery-cert", "key": "discovery-key", "cacert": "discovery-cacert",
		"insecure-transport":       "discovery-insecure-transport",
		"insecure-skip-tls-verify": "discovery-insecure-skip-tls-verify",
	},
	"discovery-config.client.auth": {
		"username": "discovery-user", "password": "discovery-password",
	},
}

// readFile reads a configuration file.
func (s *settings) readFile(path string, read func(string) ([]byte, error)) error {
	data, err := read(path)
	if err != nil {
		return fmt.Errorf("read the configuration file: %w", err)
	}
	if err := s.readYAML(data); err != nil {
		return fmt.Errorf("configuration file %s: %w", path, err)
	}
	s.notices = append(s.notices, Notice{
		Message: "loaded server configuration, other configuration command line flags and " +
			"environment variables will be ignored if provided",
		Attributes: []any{"path", path},
	})
	return nil
}

// readYAML reads the first YAML document of a file. Its keys are flag names and blocks.
func (s *settings) readYAML(data []byte) error {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var document yaml.Node
	if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return fmt.Errorf("invalid YAML: %w", err)
	}
	s.ignoreDocuments(decoder)
	if len(document.Content) != 1 {
		return nil
	}
	return s.eachPair(document.Content[0], "", s.setFromKey)
}

// ignoreDocuments reports the YAML documents after the first, which etcd does not read.
func (s *settings) ignoreDocuments(decoder *yaml.Decoder) {
	var document yaml.Node
	err := decoder.Decode(&document)
	if !errors.Is(err, io.EOF) {
		s.warn("the configuration file has more than one YAML document; using only the first")
	}
	for err == nil {
		for _, node := range document.Content {
			s.noteIgnored("", node, "is not in the first YAML document", false)
		}
		document = yaml.Node{}
		err = decoder.Decode(&document)
	}
}

// pair is an entry of a YAML mapping.
type pair struct {
	key   string // lowercased, because etcd matches keys case-insensitively
	line  int
	value *yaml.Node
}

// eachPair calls f once for every key of a mapping. Blocks come last, so that their keys,
// which etcd reads, override top-level keys for the same flag, which etcd ignores. block is the
// mapping's key, or "" at the top level.
func (s *settings) eachPair(
	node *yaml.Node, block string, f func(key string, node *yaml.Node) error,
) error {
	pairs, err := s.pairsOf(node, block, make(map[*yaml.Node]bool))
	if err != nil {
		return lineError{err}
	}
	for _, wantBlock := range []bool{false, true} {
		for _, p := range pairs {
			if (blocks[p.key] != nil) != wantBlock {
				continue
			}
			if err := f(p.key, p.value); errors.As(err, new(lineError)) {
				return err
			} else if err != nil {
				return lineError{fmt.Errorf("line %d: %w", p.line, err)}
			}
		}
	}
	return nil
}

// pairsOf lists a mapping as etcd's YAML library reads it: aliases and merge keys (<<) are
// resolved, and the last of several equal keys wins. visited stops recursive merges.
func (s *settings) pairsOf(
	node *yaml.Node, block string, visited map[*yaml.Node]bool,
) ([]pair, error) {
	if node = resolved(node); isNull(node) || visited[node] {
		return nil, nil
	}
	visited[node] = true
	if node.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: %s: expected lines of the form key: value", node.Line,
			cmp.Or(block, "the file"))
	}
	var pairs []pair
	var merged []*yaml.Node
	index := make(map[string]int)
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, value := resolved(node.Content[i]), resolved(node.Content[i+1])
		p := pair{strings.ToLower(key.Value), key.Line, value}
		at, duplicate := index[p.key]
		switch {
		case key.Kind != yaml.ScalarNode:
			return nil, fmt.Errorf("line %d: a key must be a scalar", key.Line)
		case p.key == "<<" && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case p.key == "<<":
			merged = append(merged, value)
		case duplicate:
			s.warn("the configuration file has a duplicate key; using the last value",
				"key", p.key, "line", p.line)
			s.noteIgnored(joinKey(block, p.key), pairs[at].value,
				fmt.Sprintf("is lost, because line %d repeats %s", p.line, p.key), true)
			pairs[at] = p
		default:
			index[p.key], pairs = len(pairs), append(pairs, p)
		}
	}
	for _, from := range merged {
		more, err := s.pairsOf(from, block, visited)
		if err != nil {
			return nil, err
		}
		for _, p := range more {
			if _, found := index[p.key]; !found {
				index[p.key], pairs = len(pairs), append(pairs, p)
			}
		}
	}
	return pairs, nil
}

// resolved follows an alias to its anchor.
func resolved(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// lineError is an error that already includes its line number.
type lineError struct{ error }

func (e lineError) Unwrap() error { return e.error }

func isNull(node *yaml.Node) bool {
	return node.Kind == yaml.ScalarNode && node.ShortTag() == "!!null"
}

// isEmptyNode reports whether a value is null, an empty string or an empty list.
func isEmptyNode(node *yaml.Node) bool {
	text, err := nodeText(node)
	return isNull(node) || (err == nil && text == "")
}

func (s *settings) setFromKey(key string, node *yaml.Node) error {
	if keys, ok := blocks[key]; ok {
		return s.eachPair(node, key, func(inner string, node *yaml.Node) error {
			name, known := keys[inner]
			switch {
			case blocks[key+"."+inner] != nil:
				return s.setFromKey(key+"."+inner, node)
			case !known:
				s.ignoreKey(node, key+"."+inner, nearestKey(inner, keysOf(keys)))
				return nil
			case name == "" || isNull(node):
				return nil
			}
			if s.find(name) != nil {
				s.warn("the configuration file sets a flag twice; using the value in the block",
					"key", key+"."+inner, "line", node.Line)
			}
			return s.setNode(name, key+"."+inner, node)
		})
	}
	if ignoredKeys[key] || ignored[key] {
		s.notices = append(s.notices, Notice{
			Warn: true, Message: "flag is no longer supported - ignoring",
			Attributes: []any{"flag-name", key},
		})
		return nil
	}
	if !s.exists(key) || key == "help" || key == "version" || key == "config-file" {
		s.ignoreKey(node, key, nearestKey(key, s.fileKeys()))
		return nil
	}
	if f := Lookup(key); f != nil && f.Group == Own && isEmptyNode(node) {
		s.noteEmpty(key, fmt.Sprintf("the key %s on line %d", key, node.Line))
	}
	if isNull(node) {
		return nil
	}
	return s.setNode(key, key, node)
}

// ignoreKey warns about an unknown key. etcd silently ignores such keys, and files from guides and
// tools often contain some.
func (s *settings) ignoreKey(node *yaml.Node, key, nearest string) {
	// A key that only defines an anchor takes effect wherever the anchor is used.
	if node.Anchor == "" || intendedFlag("", key) != nil {
		s.noteIgnored(key, node, "is unknown", false)
	}
	s.notices = append(s.notices, Notice{
		Warn: true, Message: "ignoring an unknown key in the configuration file",
		Attributes: []any{"key", key, "line", node.Line, "nearest", nearest},
	})
}

// noteIgnored adds the value of a key to the unapplied settings, or all values below it. It follows
// only aliases of other values than mappings, which keeps its work linear in the size of the file.
func (s *settings) noteIgnored(key string, node *yaml.Node, problem string, replaced bool) {
	if node.Kind == yaml.MappingNode {
		for i := 0; i+1 < len(node.Content); i += 2 {
			inner := joinKey(key, strings.ToLower(node.Content[i].Value))
			s.noteIgnored(inner, node.Content[i+1], problem, replaced)
		}
		return
	}
	if isNull(resolved(node)) {
		return
	}
	text, err := nodeText(resolved(node))
	if err != nil {
		text = "?" // equal to no value in use
	}
	parts := strings.Split(key, ".")
	block := ""
	if len(parts) > 1 {
		block = similarName(parts[len(parts)-2], keysOf(blocks))
	}
	u := unappliedSetting{
		flag: intendedFlag(block, parts[len(parts)-1]), text: text, key: key, replaced: replaced,
		problem: fmt.Sprintf("the key %s on line %d %s", key, node.Line, problem),
	}
	if u.flag != nil && key != u.flag.Name && key != fileKey(u.flag.Name) {
		u.problem += " (did you mean " + fileKey(u.flag.Name) + "?)"
	}
	if u.flag == nil {
		u.related = relatedProtection(strings.ReplaceAll(key, "backup", "archive"))
	}
	if u.related != nil {
		u.problem += " (a similar key is " + u.related.Name + ")"
	}
	s.unapplied = append(s.unapplied, u)
}

// joinKey returns the full name of a key in a block, which may be "".
func joinKey(block, key string) string { return strings.TrimPrefix(block+"."+key, ".") }

func (s *settings) fileKeys() []string {
	keys := keysOf(blocks)
	for i := range table {
		if f := &table[i]; f.Group != Program {
			keys = append(keys, f.Name)
		}
	}
	return keys
}

func keysOf[V any](m map[string]V) []string {
	return slices.Sorted(maps.Keys(m))
}

func nearestKey(key string, keys []string) string {
	nearest, _ := textutil.Nearest(key, keys)
	return nearest
}

// setNode sets a flag from a scalar or a list of scalars. As in etcd, an empty value selects the
// default.
func (s *settings) setNode(name, as string, node *yaml.Node) error {
	text, err := nodeText(node)
	if err != nil {
		return fmt.Errorf("%s: %w", as, err)
	}
	f := Lookup(canonical(name))
	if f == nil { // the old flag of a feature gate, or a removed flag
		if s.isSwitch(name) {
			text = yamlBool(text)
		}
		return s.set(name, as, text, fromFile)
	}
	if f.Kind == Int || f.Kind == Uint || f.Kind == Uint32 || f.Kind == Duration {
		text = wholeNumber(node, text)
	}
	if name == "self-signed-cert-validity" && text == "0" {
		return nil
	}
	if text == "" && f.Default != "" && f.Kind != List && f.Kind != URLs {
		return nil
	}
	if text == "" && f.Default == netutil.AnyOrigin { // only an explicit * allows all
		return nil
	}
	switch f.Kind {
	case Bool:
		text = yamlBool(text)
	case Duration:
		text, err = s.fileDuration(f, text)
		if err != nil {
			return fmt.Errorf("%s: %w", as, err)
		}
	case URLs:
		text = cmp.Or(text, f.Default)
	}
	return s.set(name, as, text, fromFile)
}

func nodeText(node *yaml.Node) (string, error) {
	switch node.Kind {
	case yaml.ScalarNode:
		return node.Value, nil
	case yaml.SequenceNode:
		var parts []string
		for _, part := range node.Content {
			if part = resolved(part); part.Kind != yaml.ScalarNode {
				return "", errors.New("expected a list of scalar values")
			}
			parts = append(parts, part.Value)
		}
		return strings.Join(parts, ","), nil
	}
	return "", errors.New("expected a scalar value or a list of scalar values")
}

// wholeNumber converts a float without a fraction, such as 8e9, to an integer. Any other
// text is returned unchanged.
func wholeNumber(node *yaml.Node, text string) string {
	if n, err := strconv.ParseFloat(text, 64); err == nil && node.ShortTag() == "!!float" {
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	return text
}

// yamlBool converts the boolean words of YAML 1.1, such as yes and off, to "true" or "false".
func yamlBool(text string) string {
	switch strings.ToLower(text) {
	case "y", "yes", "on":
		return "true"
	case "n", "no", "off":
		return "false"
	}
	return text
}
