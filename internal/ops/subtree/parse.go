package subtree

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	expectedForm = `expected an export ("prefix" and a list of "keys"), the output of "etcdctl ` +
		`get -w json", or a mapping from keys to values`
	// asList is the remedy for a mapping that is ambiguous.
	asList = `write the file like an export, with a list of "keys"`
	// asNested is the remedy for configuration that resembles another shape.
	asNested = "to import every field as a key, specify the format nested-yaml or nested-json"
)

// ErrNoPrefix keeps nested data and .env files, which cannot name a prefix, from being written to
// the root by accident.
var ErrNoPrefix = errors.New("the file names no prefix; specify one, as in --prefix /app/")

// SyntaxError is returned for an invalid or ambiguous file. It names the line, if there is one.
type SyntaxError struct{ error }

// Unwrap returns the cause, such as ErrNoPrefix.
func (e *SyntaxError) Unwrap() error { return e.error }

// Parse reads a file in UTF-8 or UTF-16. That is a .env file, or JSON or YAML with an export, the
// output of "etcdctl get -w json", or a flat or nested mapping. Numbers and booleans are taken as
// written: 007 and 1.10 keep their zeros.
func Parse(data []byte, o FileOptions) (File, error) {
	f, err := parseFile(data, o, yamlPieceBytes)
	if err != nil {
		return File{}, &SyntaxError{err}
	}
	return f, nil
}

func parseFile(data []byte, o FileOptions, pieceBytes int) (File, error) {
	return newFileBuilder(o).build(bytes.NewReader(data), math.MaxInt/2, pieceBytes)
}

// ReadFile is like Parse for a file of any size. The caller must limit that size.
//
// A syntax tree takes up to a hundred times the size of its text. The file is therefore parsed
// piece by piece as it is read, up to the first piece that is wrong. If r is an io.Seeker, a first
// pass checks the whole file without keeping its entries. A piece that is too large for a value of
// maxValueBytes is read only if its start is valid.
func ReadFile(r io.Reader, o FileOptions, maxValueBytes int) (File, error) {
	// Escapes and indentation make the text of a value longer.
	maxBytes := 4*min(max(maxValueBytes, 1<<20), math.MaxInt/16) + yamlPieceBytes
	if seeker, ok := r.(io.Seeker); ok {
		check := newFileBuilder(o)
		check.allowLarge = true
		check.fields.checkOnly, check.items.checkOnly = true, true
		if _, err := check.build(r, maxBytes, yamlPieceBytes); err != nil {
			return File{}, err
		}
		if _, err := seeker.Seek(0, io.SeekStart); err != nil {
			return File{}, err
		}
	}
	b := newFileBuilder(o)
	b.allowLarge = true
	return b.build(r, maxBytes, yamlPieceBytes)
}

// build decodes a file. maxBytes limits the text that is held at a time.
func (b *fileBuilder) build(r io.Reader, maxBytes, pieceBytes int) (File, error) {
	w := newWindow(r, maxBytes)
	first, err := w.firstByte()
	if err != nil {
		return File{}, err
	}
	env, err := isEnv(w, b.options)
	switch {
	case err != nil:
	case env:
		return decodeEnv(w)
	case first == '{' || first == '[':
		err = decodeJSON(w, b)
	default:
		err = decodeYAML(w, pieceBytes, b)
	}
	if err != nil {
		return File{}, err
	}
	return b.finish()
}

// fileBuilder receives the top-level fields of a file, and the items of its list of keys.
type fileBuilder struct {
	options FileOptions
	// mapping receives the other top-level fields, and collects their scalars in fields.
	mapping       flattener
	fields, items entrySet
	// hasList is set by the list of an export, and fromEtcd by the header of a RangeResponse.
	hasList, fromEtcd bool
	// leased counts the omitted items of a RangeResponse, and values those that have a value.
	leased, values int
	// allowLarge lifts the limits for a piece of YAML whose start is valid. It is off in a member,
	// where the rest of such a piece could exhaust the memory.
	allowLarge bool
}

func newFileBuilder(o FileOptions) *fileBuilder {
	b := &fileBuilder{options: o}
	b.mapping = flattener{separator: o.separator(), keys: &b.fields}
	return b
}

// isList reports whether a top-level field is the list of keys.
func (b *fileBuilder) isList(name, value *yaml.Node) bool {
	return !b.options.Format.isNested() && value.Kind == yaml.SequenceNode &&
		name.Value == b.listName()
}

// field adds a top-level field. If value is the list of keys, its items may also follow later.
func (b *fileBuilder) field(name, value *yaml.Node) error {
	switch {
	case b.options.Format.isNested():
	case name.Value == "header" && value.Kind == yaml.MappingNode && !b.hasList &&
		slices.ContainsFunc(value.Content,
			func(n *yaml.Node) bool { return n.Value == "revision" }):
		b.fromEtcd = true
		return nil
	case b.isList(name, value):
		if b.hasList {
			return errorAt(name, "field %q is set twice", name.Value)
		}
		b.hasList = true
		return b.addItems(value.Content...)
	case name.Value == "kvs" && value.Kind == yaml.SequenceNode:
		return errorAt(name, progname.Adapt(`"kvs" must follow the "header" that etcdctl `+
			`writes; to save keys with Kvorum, use "kvorum subtree export"; %s`), asNested)
	case name.Value == "keys" && value.Tag == "!!null":
		return errorAt(name, `"keys" has no entries; write "keys: []" for none`)
	}
	return b.mapping.add(name, value)
}

func (b *fileBuilder) listName() string {
	if b.fromEtcd {
		return "kvs"
	}
	return "keys"
}

func (b *fileBuilder) addItems(items ...*yaml.Node) error {
	add := b.addExported
	if b.fromEtcd {
		add = b.addKeyValue
	}
	for _, item := range items {
		if err := add(item); err != nil {
			return err
		}
	}
	return nil
}

// addExported adds an entry of an export.
func (b *fileBuilder) addExported(item *yaml.Node) error {
	fields, err := readFields(item)
	if err != nil {
		return err
	}
	if len(fields) != 2 {
		return errorAt(item, `an entry requires both "key" and "value"`)
	}
	return b.items.add(fields["key"], fields["value"])
}

// addKeyValue adds an mvccpb.KeyValue, whose JSON form is in base64 and omits empty fields.
func (b *fileBuilder) addKeyValue(item *yaml.Node) error {
	fields, err := readFields(item, "create_revision", "mod_revision", "version", "lease")
	if err != nil {
		return err
	}
	key, value, lease := fields["key"].node, fields["value"].node, fields["lease"].node
	if key == nil {
		return errorAt(item, `an entry requires a "key"`)
	}
	if value == nil {
		value = &yaml.Node{Kind: yaml.ScalarNode}
	} else if value.Value != "" {
		b.values++
	}
	if lease != nil && lease.Value != "0" {
		b.leased++
		return nil
	}
	return b.items.add(scalar{key, true}, scalar{value, true})
}

// readFields returns the key, the value and the optional fields of an item, by their names without
// binarySuffix.
func readFields(item *yaml.Node, optional ...string) (map[string]scalar, error) {
	if item.Kind != yaml.MappingNode {
		return nil, errorAt(item, `expected the fields "key" and "value"; %s`, asNested)
	}
	fields := map[string]scalar{}
	for pair := range slices.Chunk(item.Content, 2) {
		label := pair[0]
		name, isBase64 := strings.CutSuffix(label.Value, binarySuffix)
		if name != "key" && name != "value" && !slices.Contains(optional, name) {
			return nil, errorAt(label, `unknown field %.80q: expected "key" or "value"; %s`,
				label.Value, asNested)
		}
		if _, ok := fields[name]; ok {
			return nil, errorAt(label, "field %q is set twice", name)
		}
		fields[name] = scalar{pair[1], isBase64}
	}
	return fields, nil
}

func (b *fileBuilder) finish() (File, error) {
	isNested := b.options.Format.isNested() || len(b.mapping.parents) > 0
	switch {
	case len(b.mapping.valueless) > 0:
		return File{}, b.mapping.errValueless()
	case isNested && b.mapping.badName != nil:
		return File{}, b.mapping.badName
	case b.options.Format.isNested():
		return File{Entries: b.fields.entries, needsPrefix: ErrNoPrefix}, nil
	case b.fields.count > len(b.fields.entries) && !b.hasList:
		return File{}, nil // a large mapping, whose remaining checks need all its keys
	case b.fromEtcd:
		return b.finishRangeResponse()
	case b.hasList:
		return b.finishExport()
	}
	return b.finishMapping()
}

func (b *fileBuilder) finishExport() (File, error) {
	f := File{Entries: b.items.entries}
	for i, e := range b.fields.entries {
		name, isBase64 := strings.CutSuffix(e.Key, binarySuffix)
		node := &yaml.Node{Kind: yaml.ScalarNode, Value: string(e.Value)}
		node.Line = b.fields.lines[e.Key]
		if name != "prefix" {
			return File{}, errorAt(node, `unknown field %.80q: expected "prefix" or "keys"; %s`,
				e.Key, asNested)
		}
		if i > 0 {
			return File{}, errorAt(node, "field %q is set twice", name)
		}
		var err error
		if f.Prefix, err = (scalar{node, isBase64}).text(); err != nil {
			return File{}, err
		}
	}
	return f, nil
}

func (b *fileBuilder) finishRangeResponse() (File, error) {
	const repeat = `; run "etcdctl get -w json" again without `
	total := b.items.count + b.leased
	for _, e := range b.fields.entries {
		switch value := string(e.Value); {
		case e.Key != "count" && e.Key != "more":
			return File{}, fmt.Errorf("line %d: unknown field %.80q beside etcd's header; %s",
				b.fields.lines[e.Key], e.Key, asNested)
		case e.Key == "count" && value != fmt.Sprint(total), e.Key == "more" && value != "false":
			return File{}, errors.New("the response has only part of the keys" + repeat +
				"--limit, --count-only or a revision filter")
		}
	}
	switch {
	case total == 0:
		return File{}, errors.New("the response has no keys; check the command that saved it")
	case b.values == 0:
		return File{}, errors.New("the response has no values" + repeat + "--keys-only")
	}
	return File{Entries: b.items.entries, Leased: b.leased, absolute: true}, nil
}

// finishMapping rejects a mapping whose fields describe keys instead of being keys. Any name is a
// valid key, so it must match a known shape in its values too.
func (b *fileBuilder) finishMapping() (File, error) {
	f := File{Entries: b.fields.entries}
	if len(b.mapping.parents) > 0 {
		f.needsPrefix = ErrNoPrefix
	}
	for _, e := range f.Entries {
		if !isPrefixField(e.Key) {
			continue
		}
		err := fmt.Errorf("line %d: %q could be a key or the prefix of the other keys; remove the "+
			"line and specify the prefix for the import, or, %s", b.fields.lines[e.Key], e.Key,
			asNested)
		switch value := string(e.Value); {
		case value == "", strings.HasSuffix(value, "/"), strings.HasSuffix(e.Key, binarySuffix),
			len(f.Entries) == 1 && keyPrefix().MatchString(value): // a truncated export
			return File{}, err
		case keyPrefix().MatchString(value):
			f.needsPrefix, f.hasPrefixKey = err, true
		}
	}
	has := func(name string) bool { return b.fields.lines[name] > 0 }
	switch {
	case has("file") && has("omitted_leased"):
		return File{}, errors.New(`this is a response of the console API; extract the export ` +
			`from it with "jq -r .file"`)
	case has("ClusterID") && has("MemberID") && has("RaftTerm") && has("Count"):
		return File{}, errors.New(`this is the output of "etcdctl -w fields"; use "-w json"`)
	case len(f.Entries) == 1 && (has("Error") || has("kvorum")):
		return File{}, errors.New("this is the error message of a command; " + asNested)
	case b.isResponse():
		return File{}, errors.New("this is an API response or a single entry; " + asNested)
	}
	return f, nil
}

// keyPrefix matches the values that look like a key prefix, such as /app or app:.
var keyPrefix = textutil.Regexp(`/.*\w|\w.*[:._-]$`)

func isPrefixField(name string) bool {
	return strings.EqualFold(strings.TrimSuffix(name, binarySuffix), "prefix")
}

// The scalar fields in the responses of Kvorum's and etcd's APIs.
var (
	textFields   = strings.Fields(`key key_base64 value value_base64 more next error message`)
	numberFields = strings.Fields(`create_revision mod_revision version lease revision count deleted
		code`)
	number = textutil.Regexp(`^-?\d+$`)
)

// isResponse reports whether the fields are those of an error, of a response without keys, or of a
// single entry.
func (b *fileBuilder) isResponse() bool {
	for _, e := range b.fields.entries {
		if !slices.Contains(textFields, e.Key) &&
			(!slices.Contains(numberFields, e.Key) || !number().Match(e.Value)) {
			return false
		}
	}
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(n string) bool { return b.fields.lines[n] > 0 })
	}
	return has("error", "code") && has("message") || has("error") && len(b.fields.entries) == 1 ||
		has("revision") && has("count", "deleted") ||
		has("key", "key_base64") && has("value", "value_base64", "mod_revision")
}

// scalar is a node that should hold a prefix, a key or a value.
type scalar struct {
	node     *yaml.Node
	isBase64 bool
}

// name returns the text of a key, or of a segment of a key.
func (s scalar) name() (string, error) {
	if s.node.Tag == "!!null" {
		return "", errorAt(s.node, "a key is missing or null; quote it")
	}
	return s.text()
}

// valueOf returns the text of the value of key.
func (s scalar) valueOf(key string) (string, error) {
	if s.node.Tag == "!!null" {
		return "", errorAt(s.node, `the value is missing or null for key %.200q; write "" for an `+
			`empty value or "null" for that text, or remove the key`, key)
	}
	return s.text()
}

func (s scalar) text() (string, error) {
	switch {
	case s.node.Kind != yaml.ScalarNode:
		return "", errorAt(s.node, "nested data where text is expected; quote it")
	case s.isBase64 || s.node.Tag == "!!binary":
		b, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(s.node.Value), ""))
		if err != nil {
			return "", errorAt(s.node, "%v", err)
		}
		return string(b), nil
	}
	return s.node.Value, nil
}

// entrySet collects entries and rejects duplicate keys.
type entrySet struct {
	entries []Entry
	lines   map[string]int
	// checkOnly drops the entries after the first maxCheckedBytes. count includes them.
	checkOnly        bool
	count, sizeBytes int
}

// maxCheckedBytes is the size of the entries that an entrySet with checkOnly keeps.
const maxCheckedBytes = 1 << 20

func (s *entrySet) add(key, value scalar) error {
	k, err := key.name()
	if err != nil {
		return err
	}
	v, err := value.valueOf(k)
	if err != nil {
		return err
	}
	return s.addText(k, v, key.node.Line)
}

func (s *entrySet) addText(k, v string, line int) error {
	if first, ok := s.lines[k]; ok {
		return errDuplicate(k, line, first)
	}
	s.count++
	if s.checkOnly && s.sizeBytes > maxCheckedBytes {
		return nil
	}
	s.sizeBytes += len(k) + len(v) + entryOverheadBytes
	if s.lines == nil {
		s.lines = map[string]int{}
	}
	s.lines[k] = line
	s.entries = append(s.entries, Entry{k, []byte(v)})
	return nil
}

func errDuplicate(key string, line, firstLine int) error {
	return fmt.Errorf("line %d: key %.200q is already set on line %d; remove one of them", line,
		key, firstLine)
}

func errorAt(node *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", node.Line, fmt.Sprintf(format, args...))
}
