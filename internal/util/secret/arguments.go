package secret

import (
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

var (
	// secretFlag matches the flags whose whole value may be a secret.
	secretFlag = textutil.Regexp(`(?i)^-.*(password|secret|token|-user|-headers?)$|^--?discovery$`)
	// urlCredentials matches the user and password of a URL, also when that URL is percent-encoded
	// inside another one. It extends to the last @, because passwords may contain any character.
	urlCredentials = textutil.Regexp(`(?is)(://|%3A%2F%2F).*(@|%40)`)
	// secretParameter matches the parameters of a URL whose value may be a secret.
	secretParameter = textutil.Regexp(
		`(?i)([?&][\w.-]*(?:password|secret|token|sig|credential|key)[\w.-]*=)[^&]*`)
)

// HideArguments replaces the passwords and tokens in a command line of Kvorum or etcd.
func HideArguments(args []string) {
	const hidden = "(hidden)"
	for i, arg := range args {
		switch name, _, whole := strings.Cut(arg, "="); {
		case !secretFlag().MatchString(name):
			safe := urlCredentials().ReplaceAllString(arg, "${1}"+hidden+"${2}")
			safe = secretParameter().ReplaceAllString(safe, "${1}"+hidden)
			if safe != arg { // other goroutines may be reading the program's name
				args[i] = safe
			}
		case whole:
			args[i] = name + "=" + hidden
		case i+1 < len(args):
			args[i+1] = hidden
		}
	}
}
