package config

import (
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// tokenKeyOption matches an option of --auth-token that names a file.
var tokenKeyOption = textutil.Regexp(`^(pub|priv)-key=`)

// logStream matches a log destination that is not a file.
var logStream = textutil.Regexp(`^(default|-|(/dev/)?std(out|err)|systemd/journal)$`)

// MapPaths replaces the data directory and every other path of a file or directory in the flags. It
// allows the configuration of a member in a container to be validated from outside.
func (c *Config) MapPaths(translate func(path string) string) {
	for name, v := range c.values {
		if name == "data-dir" && v.text == "" && c.dialect == Etcd {
			v.text = c.Text("name") + ".etcd"
		}
		v.text = mapPathsOf(name, v.text, translate)
		c.values[name] = v
	}
	// An ignored setting is harmless if it repeats the value in use, so the two must stay equal.
	for i, u := range c.unapplied {
		if u.flag != nil {
			c.unapplied[i].text = mapPathsOf(u.flag.Name, u.text, translate)
		}
	}
}

// mapPathsOf translates the paths in the value of a flag.
func mapPathsOf(name, text string, translate func(path string) string) string {
	switch {
	case text == "":
	case Lookup(name).has(isPath):
		return translate(text)
	case name == "auth-token", name == "audit-log", name == "log-outputs":
		items := strings.Split(text, ",")
		for i, item := range items {
			key := tokenKeyOption().FindString(item)
			isLogFile := name != "auth-token" && !logStream().MatchString(item)
			if key != item && (key != "" || isLogFile) {
				items[i] = key + translate(item[len(key):])
			}
		}
		return strings.Join(items, ",")
	}
	return text
}
