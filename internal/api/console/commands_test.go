package console

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestCommandsOfThePageExist checks the commands and flags that the console shows against the CLI
// reference.
func TestCommandsOfThePageExist(t *testing.T) {
	text, err := os.ReadFile("../../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := make(map[string]string)
	for _, section := range strings.Split(string(text), "\n## ")[1:] {
		name, rest, _ := strings.Cut(section, "\n")
		sections[name] = strings.Replace(rest, "(#shared-flags): all", sections["Shared flags"], 1)
	}
	serveFlags, err := os.ReadFile("../../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	sections["kvorum serve"] = string(serveFlags)
	words, flag := regexp.MustCompile(`^kvorum(?: [a-z][a-z-]*)*`), regexp.MustCompile(` --[a-z-]+`)
	commands := 0
	err = fs.WalkDir(pageFiles, "page", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".js") {
			return err
		}
		code, err := pageFiles.ReadFile(path)
		for line := range strings.Lines(string(code)) {
			if before := strings.TrimSpace(line); strings.HasPrefix(before, "*") ||
				strings.HasPrefix(before, "/") || !strings.ContainsAny(before, "'`") ||
				strings.Contains(before, "systemctl") {
				continue
			}
			for _, part := range strings.SplitAfter(line, "kvorum ")[1:] {
				part = "kvorum " + strings.TrimSuffix(part, "kvorum ")
				name := words.FindString(part)
				for sections[name] == "" && strings.Contains(name, " ") {
					name = name[:strings.LastIndex(name, " ")]
				}
				if !strings.Contains(name, " ") {
					t.Errorf("%s: there is no such command: %s", path, part)
					continue
				}
				commands++
				for _, f := range flag.FindAllString(part, -1) {
					// the parent command may define the flag
					group := name[:strings.LastIndex(name, " ")]
					if !strings.Contains(sections[name]+sections[group], "`"+f[1:]+"`") {
						t.Errorf("%s: %s has no flag%s: %s", path, name, f, part)
					}
				}
			}
		}
		return err
	})
	if err != nil || commands < 20 {
		t.Errorf("%d commands, %v", commands, err)
	}
}
