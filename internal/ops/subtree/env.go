package subtree

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/util/envfile"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxEnvBytes limits a .env file, which is parsed as a whole.
const maxEnvBytes = 4 << 20

// yamlStart matches a first line that only JSON and YAML have.
var yamlStart = textutil.Regexp(`^(\{|---|[\w./-]+:(\s|$))`)

// isEnv reports whether the file in w is a .env file. It consumes no text.
func isEnv(w *window, o FileOptions) (bool, error) {
	byName := o.formatOfName()
	if o.Format != "" || byName == JSON || byName == YAML {
		return o.Format == Env, nil
	}
	first, err := w.firstStatement()
	if err != nil {
		return false, err
	}
	if byName == Env {
		return !yamlStart().MatchString(first), nil
	}
	if !envfile.StartsWithAssignment(first) {
		return false, nil
	}
	// "SUBJECT=Re: hello" is also valid YAML, with the key "SUBJECT=Re". So is "cn=admin: x",
	// where that reading is the intended one.
	_, value, _ := strings.Cut(first, "=")
	isQuoted := strings.HasPrefix(value, `"`) || strings.HasPrefix(value, "'")
	sample := w.text[:min(len(w.text), chunkBytes)]
	if len(sample) < len(w.text) || !w.atEnd {
		sample = sample[:bytes.LastIndexByte(sample, '\n')+1]
	}
	roots, err := parseYAML(sample)
	if !isQuoted && err == nil && len(roots) > 0 && roots[0].Kind == yaml.MappingNode {
		return false, errors.New("the text is valid both as a .env file and as YAML; specify " +
			"the format env or yaml, as in --format env")
	}
	return true, nil
}

func decodeEnv(w *window) (File, error) {
	for !w.atEnd && len(w.text) <= maxEnvBytes {
		if err := w.extend(); err != nil {
			return File{}, err
		}
	}
	if len(w.text) > maxEnvBytes {
		return File{}, fmt.Errorf("a .env file is limited to %d MiB; split it", maxEnvBytes>>20)
	}
	variables, err := envfile.Parse(string(w.text))
	if err != nil {
		return File{}, err
	}
	if len(variables) == 0 { // as a failed export leaves it
		return File{}, errors.New("the file is empty")
	}
	var set entrySet
	for _, v := range variables {
		if err := set.addText(v.Name, v.Value, v.Line); err != nil {
			return File{}, err
		}
	}
	return File{Entries: set.entries, needsPrefix: ErrNoPrefix}, nil
}

func (f File) encodeEnv(FileOptions) ([]byte, error) {
	var text []byte
	for _, e := range f.Entries {
		line, err := envfile.Format(e.Key, string(e.Value))
		if err != nil && strings.HasPrefix(e.Key, "/") {
			return nil, f.errFormat(Env, e.Key, err.Error(), fmt.Sprintf("export %q", f.Prefix+"/"))
		}
		if err != nil {
			return nil, f.errFormat(Env, e.Key, err.Error(), useList)
		}
		text = append(text, line...)
	}
	return text, nil
}
