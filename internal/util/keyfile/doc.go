// Package keyfile parses the files of --archive-key: age identities, one on each line, and two
// directives. To age and to earlier releases, the directives are comments. The package does not
// validate the keys.
package keyfile
