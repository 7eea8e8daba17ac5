package main

import (
	"archive/zip"
	"encoding/pem"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	rootCAsPath = "etc/ssl/certs/ca-certificates.crt"

	passwd = `root:x:0:0:root:/root:/sbin/nologin
nonroot:x:65532:65532:nonroot:/nonexistent:/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin
`
	group = "root:x:0:\nnonroot:x:65532:\nnobody:x:65534:\n"

	dataNotice = `/etc/ssl/certs/ca-certificates.crt contains the root certificates of Mozilla's NSS
trust store, which is subject to the Mozilla Public License 2.0 (https://mozilla.org/MPL/2.0/).
Its source is the Go module golang.org/x/crypto/x509roots/fallback.

/usr/share/zoneinfo contains the IANA Time Zone Database, which is in the public domain.
`
)

// baseEnv is the environment of every image.
var baseEnv = []string{
	"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
	"SSL_CERT_FILE=/" + rootCAsPath,
}

// baseFiles returns the files that a static binary uses from the distroless base of etcd's image:
// users, root CAs, time zones and /tmp.
func baseFiles() ([]file, error) {
	zones, err := timeZones()
	if err != nil {
		return nil, fmt.Errorf("failed to read the time zones of the Go distribution: %w", err)
	}
	return append(zones,
		file{path: "etc/passwd", mode: 0o644, data: []byte(passwd)},
		file{path: "etc/group", mode: 0o644, data: []byte(group)},
		file{path: "etc/nsswitch.conf", mode: 0o644, data: []byte("hosts: files dns\n")},
		file{path: rootCAsPath, mode: 0o644, data: rootCAs()},
		file{path: "usr/share/licenses/base/NOTICE", mode: 0o644, data: []byte(dataNotice)},
		file{path: "root/", mode: 0o700},
		file{path: "tmp/", mode: 0o1777},
	), nil
}

// rootCAs returns Mozilla's root certificates as PEM. It omits roots that are trusted only for
// older certificates, because PEM cannot express that constraint.
func rootCAs() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			block := &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}
			text = append(text, pem.EncodeToMemory(block)...)
		}
	}
	return text
}

func timeZones() (files []file, err error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	zones, err := zip.OpenReader(
		filepath.Join(strings.TrimSpace(string(goroot)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		return nil, err
	}
	defer zones.Close()
	for _, zone := range zones.File {
		data, err := fs.ReadFile(zones, zone.Name)
		if err != nil {
			return nil, err
		}
		path := "usr/share/zoneinfo/" + zone.Name
		files = append(files, file{path: path, mode: 0o644, data: data})
	}
	return files, nil
}
