package subtree

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxJSONDepth is the deepest nesting that is parsed. An export needs three levels.
const maxJSONDepth = 16

const expectedForm = `expected an export ("prefix" and a list of "keys"), or a mapping from ` +
	`keys to values`

// SyntaxError is returned by Parse. It names the line, if there is one.
type SyntaxError struct{ error }

// Parse reads an export, or a plain mapping from keys to values, as JSON or YAML in UTF-8 or
// UTF-16. Numbers and booleans are taken as written: 007 and 1.10 keep their zeros.
func Parse(data []byte) (File, error) {
	f, err := parseFile(data)
	if err != nil {
		return File{}, &SyntaxError{err}
	}
	return f, nil
}

func parseFile(data []byte) (File, error) {
	text, err := decodeText(data)
	if err != nil {
		return File{}, err
	}
	parse := parseYAML
	if start := bytes.TrimSpace(text); len(start) > 0 && (start[0] == '{' || start[0] == '[') {
		parse = parseJSON
	}
	root, err := parse(text)
	if err != nil {
		return File{}, err
	}
	if root.Kind != yaml.MappingNode {
		return File{}, errorAt(root, expectedForm)
	}
	for i := 0; i < len(root.Content); i += 2 {
		if root.Content[i].Value == "keys" && root.Content[i+1].Kind == yaml.SequenceNode {
			return readExport(root)
		}
	}
	return readMapping(root)
}

func decodeText(data []byte) ([]byte, error) {
	// Both formats start with ASCII, which identifies UTF-16 without a byte-order mark.
	if len(data) >= 2 && data[0] != 0 && data[1] == 0 {
		data = append([]byte("\xff\xfe"), data...)
	} else if len(data) >= 2 && data[0] == 0 && data[1] != 0 {
		data = append([]byte("\xfe\xff"), data...)
	}
	text := textutil.DecodeBOM(data)
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return nil, fmt.Errorf("line %d: not UTF-8 or UTF-16 text; save the file as UTF-8", n)
		}
	}
	return text, nil
}

func parseYAML(text []byte) (*yaml.Node, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	var root *yaml.Node
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		switch {
		case err == io.EOF && root == nil:
			return nil, errors.New("the file is empty")
		case err == io.EOF:
			return root, nil
		case err != nil:
			return nil, fmt.Errorf("invalid YAML: %s%s", strings.TrimPrefix(err.Error(), "yaml: "),
				likelyCause(text))
		case len(document.Content) == 0 || document.Content[0].Tag == "!!null":
			// A leading or trailing "---" produces an empty document.
		case root != nil:
			return nil, errorAt(&document, "a second YAML document; import one at a time")
		default:
			root = document.Content[0]
		}
	}
}

// likelyCause names a common reason for a YAML syntax error, which the parser's messages do not.
func likelyCause(text []byte) string {
	switch start := bytes.TrimSpace(text); {
	case bytes.HasPrefix(start, []byte("```")):
		return "; remove the Markdown code fence"
	case bytes.HasPrefix(start, []byte("//")), bytes.HasPrefix(start, []byte("/*")):
		return "; if the file is JSON, remove the comments"
	case bytes.Contains(text, []byte("\n\t")):
		return "; indent with spaces instead of tabs"
	case bytes.ContainsRune(text, '\u00a0'):
		return "; replace the non-breaking spaces"
	}
	return ""
}

// parseJSON builds the same tree as parseYAML. The YAML parser rejects some valid JSON, such as
// escaped surrogate pairs, and would read a // comment as part of a key.
func parseJSON(text []byte) (*yaml.Node, error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	line, counted := 1, int64(0)
	currentLine := func() int {
		line += bytes.Count(text[counted:decoder.InputOffset()], []byte("\n"))
		counted = decoder.InputOffset()
		return line
	}
	var next func(depth int) (*yaml.Node, error)
	next = func(depth int) (*yaml.Node, error) {
		token, err := decoder.Token()
		if err != nil {
			return nil, err
		}
		node := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Line: currentLine()}
		switch token {
		case nil:
			node.Tag = "!!null"
			return node, nil
		case json.Delim('{'):
			node.Kind = yaml.MappingNode
		case json.Delim('['):
			node.Kind = yaml.SequenceNode
		default:
			node.Value = fmt.Sprint(token)
			return node, nil
		}
		if depth == maxJSONDepth {
			return nil, errors.New("nested too deeply")
		}
		for decoder.More() {
			child, err := next(depth + 1)
			if err != nil {
				return nil, err
			}
			node.Content = append(node.Content, child)
		}
		_, err = decoder.Token()
		return node, err
	}
	root, err := next(0)
	if err == nil && len(bytes.TrimSpace(text[decoder.InputOffset():])) > 0 {
		err = errors.New("text follows the top-level value")
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the file is truncated")
	}
	if err != nil {
		return nil, fmt.Errorf("line %d: invalid JSON: %w", currentLine(), err)
	}
	return root, nil
}

func readExport(root *yaml.Node) (File, error) {
	top, err := readFields(root, "prefix", "keys")
	if err != nil {
		return File{}, err
	}
	var b fileBuilder
	if prefix, ok := top["prefix"]; ok {
		if b.Prefix, err = prefix.text(); err != nil {
			return File{}, err
		}
	}
	for _, item := range top["keys"].node.Content {
		fields, err := readFields(item, "key", "value")
		if err != nil {
			return File{}, err
		}
		if len(fields) != 2 {
			return File{}, errorAt(item, `an entry requires both "key" and "value"`)
		}
		if err := b.add(fields["key"], fields["value"]); err != nil {
			return File{}, err
		}
	}
	return b.File, nil
}

func readMapping(root *yaml.Node) (File, error) {
	var b fileBuilder
	for i := 0; i < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if key.Value == "keys" && value.Tag == "!!null" {
			return File{}, errorAt(key, `"keys" has no entries; write "keys: []" for none`)
		}
		if err := b.add(scalar{node: key}, scalar{node: value}); err != nil {
			return File{}, err
		}
	}
	return b.File, nil
}

// readFields returns the fields of a mapping by name, without binarySuffix.
func readFields(node *yaml.Node, first, second string) (map[string]scalar, error) {
	if node.Kind != yaml.MappingNode {
		return nil, errorAt(node, "expected the fields %q and %q", first, second)
	}
	fields := map[string]scalar{}
	for i := 0; i < len(node.Content); i += 2 {
		label := node.Content[i]
		name, isBase64 := strings.CutSuffix(label.Value, binarySuffix)
		if name != first && name != second {
			return nil, errorAt(label, "unknown field %q: expected %q or %q", label.Value, first,
				second)
		}
		if _, ok := fields[name]; ok {
			return nil, errorAt(label, "field %q is set twice", name)
		}
		fields[name] = scalar{node.Content[i+1], isBase64}
	}
	return fields, nil
}

// scalar is a node that should hold a prefix, a key or a value.
type scalar struct {
	node     *yaml.Node
	isBase64 bool
}

func (s scalar) text() (string, error) {
	switch {
	case s.node.Kind == yaml.AliasNode:
		return "", errorAt(s.node, "YAML aliases are not supported; repeat the value")
	case s.node.Kind != yaml.ScalarNode:
		return "", errorAt(s.node, "nested data: %s; quote a value that contains JSON or YAML",
			expectedForm)
	case s.node.Tag == "!!null":
		return "", errorAt(s.node, `the value is missing or null; write "" for an empty value`)
	case s.isBase64 || s.node.Tag == "!!binary":
		b, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(s.node.Value), ""))
		if err != nil {
			return "", errorAt(s.node, "%v", err)
		}
		return string(b), nil
	case !strings.HasPrefix(s.node.Tag, "!!"):
		return "", errorAt(s.node, "unknown YAML tag %q; quote a value that starts with !",
			s.node.Tag)
	}
	return s.node.Value, nil
}

// fileBuilder collects entries and rejects duplicate keys.
type fileBuilder struct {
	File
	lines map[string]int
}

func (b *fileBuilder) add(key, value scalar) error {
	k, err := key.text()
	if err != nil {
		return err
	}
	v, err := value.text()
	if err != nil {
		return err
	}
	if line, ok := b.lines[k]; ok {
		return errorAt(key.node, "key %q is already set on line %d", k, line)
	}
	if b.lines == nil {
		b.lines = map[string]int{}
	}
	b.lines[k] = key.node.Line
	b.Entries = append(b.Entries, Entry{k, []byte(v)})
	return nil
}

func errorAt(node *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", node.Line, fmt.Sprintf(format, args...))
}
