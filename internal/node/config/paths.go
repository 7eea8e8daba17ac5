package config

import (
	"regexp"
	"strings"
)

// tokenKeyOption matches an option of --auth-token that names a file.
var tokenKeyOption = regexp.MustCompile(`^(pub|priv)-key=`)

// MapPaths replaces the data directory and every other path of a file or directory in the flags. It
// allows the configuration of a member in a container to be validated from outside.
func (c *Config) MapPaths(translate func(path string) string) {
	for name, v := range c.values {
		if name == "data-dir" && v.text == "" && c.dialect == Etcd {
			v.text = c.Text("name") + ".etcd"
		}
		switch {
		case v.text == "":
		case strings.HasSuffix(name, "-file"), strings.HasSuffix(name, "-dir"), name == "archive-key":
			v.text = translate(v.text)
		case name == "auth-token":
			options := strings.Split(v.text, ",")
			for i, option := range options {
				if key := tokenKeyOption.FindString(option); key != "" && key != option {
					options[i] = key + translate(option[len(key):])
				}
			}
			v.text = strings.Join(options, ",")
		}
		c.values[name] = v
	}
}
