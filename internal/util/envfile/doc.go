// Package envfile reads and writes files of NAME=value lines.
//
// Parse and Format use the dialect of Docker Compose, whose library decodes the quotes, escapes and
// comments. Unlike Compose, this package never expands $NAME: the result would depend on the
// reader's environment, and a password with a dollar sign would change.
//
// ParseSystemd reads an EnvironmentFile. Its rules differ in nearly every detail, so the two
// parsers share no code.
package envfile
