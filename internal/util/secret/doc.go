// Package secret has the type through which members and commands read the settings that protect
// data: new passwords and encryption keys. In a plain string, an unset shell variable looks like a
// request for no protection. The package also redacts command lines.
//
// ParseKeyFile parses the files of --archive-key: age identities, one on each line, and two
// directives. To age and to earlier releases, the directives are comments. It does not validate the
// keys.
package secret
