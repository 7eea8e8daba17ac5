// Package secret has the type through which members and commands read the settings that protect
// data: new passwords and encryption keys. In a plain string, an unset shell variable looks like a
// request for no protection. The package also redacts command lines.
package secret
