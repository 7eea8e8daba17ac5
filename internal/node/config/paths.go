package config

import "strings"

// MapPaths replaces the data directory and the value of every other flag that names a file or
// directory. It allows the configuration of a member in a container to be validated from outside.
func (c *Config) MapPaths(translate func(path string) string) {
	for name, v := range c.values {
		if name == "data-dir" && v.text == "" && c.dialect == Etcd {
			v.text = c.Text("name") + ".etcd"
		}
		if v.text != "" && (strings.HasSuffix(name, "-file") || strings.HasSuffix(name, "-dir")) {
			c.values[name] = value{translate(v.text), v.from}
		}
	}
}
