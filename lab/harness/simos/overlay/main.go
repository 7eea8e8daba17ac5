package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// knownVersion is the release of Go against which the edits were checked.
const knownVersion = "go1.26"

const productModule = "github.com/kvorum/kvorum"

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: overlay DIRECTORY")
	}
	dir, err := filepath.Abs(os.Args[1])
	if err == nil {
		err = write(dir)
	}
	if err != nil {
		log.Fatal("overlay: ", err)
	}
	fmt.Println(filepath.Join(dir, "overlay.json"))
}

func write(dir string) error {
	out, err := exec.Command("go", "env", "GOVERSION", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	version, root, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	if !strings.HasPrefix(version+".", knownVersion+".") {
		return fmt.Errorf("the simulation supports %s, but this is %s: install that version, or "+
			"check edits.go against this one and raise knownVersion", knownVersion, version)
	}
	product, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", productModule).Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	replace := make(map[string]string)
	err = errors.Join(
		os.MkdirAll(dir, 0o755),
		writeTree(dir, filepath.Join(root, "src"), newFiles(), edits(), replace),
		writeTree(dir, string(bytes.TrimSpace(product)), map[string]string{}, limits, replace),
	)
	index, _ := json.Marshal(map[string]any{"Replace": replace}) // strings always encode
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "overlay.json"), index, 0o644))
}

// writeTree writes the new and the changed files below src to dir, and adds them to replace.
func writeTree(
	dir, src string, files map[string]string, changes []edit, replace map[string]string,
) error {
	files, err := apply(src, files, changes)
	for name, text := range files {
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "-")+".txt")
		replace[filepath.Join(src, name)] = path
		err = errors.Join(err, os.WriteFile(path, []byte(text), 0o644))
	}
	return err
}

// apply adds the changed files to the new ones, by their paths below src.
func apply(src string, files map[string]string, changes []edit) (map[string]string, error) {
	for _, e := range changes {
		if files[e.file] == "" {
			data, err := os.ReadFile(filepath.Join(src, e.file))
			if err != nil {
				return nil, err
			}
			files[e.file] = string(data)
		}
		if !strings.Contains(files[e.file], e.old) {
			return nil, fmt.Errorf("%s does not contain %q: adapt edits.go", e.file, e.old)
		}
		files[e.file] = strings.ReplaceAll(files[e.file], e.old, e.new)
	}
	return files, nil
}
