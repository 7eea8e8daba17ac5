package secret

import (
	"errors"
	"fmt"
)

// maxPasswordBytes is the longest password that bcrypt accepts.
const maxPasswordBytes = 72

// ErrEmpty is returned for a secret that is set, but empty. Like the other errors, its text follows
// the name of the setting.
var ErrEmpty = errors.New("is empty")

// Value is a secret, which is absent in the zero value. It implements pflag.Value.
type Value struct {
	text string
	set  bool
}

// Of returns a secret that is set, even if text is empty.
func Of(text string) Value { return Value{text, true} }

// Get returns the secret. Without an error, the result is empty only if the secret is absent.
func (v Value) Get() (string, error) {
	if v.set && v.text == "" {
		return "", ErrEmpty
	}
	return v.text, nil
}

// Password is like Get, for a password that will be stored.
func (v Value) Password() (string, error) {
	if n := len(v.text); n > maxPasswordBytes {
		return v.text, fmt.Errorf("is %d bytes long: the maximum is %d", n, maxPasswordBytes)
	}
	return v.Get()
}

// Set sets the secret.
func (v *Value) Set(text string) error {
	*v = Of(text)
	return nil
}

// String never reveals the secret.
func (Value) String() string { return "" }

// Type returns the name of the type in the help.
func (Value) Type() string { return "string" }
