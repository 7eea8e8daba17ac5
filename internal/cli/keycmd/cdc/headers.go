package cdc

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// headers are the additional request headers for a consumer. Their values are secrets:
// errors identify a header by its position only.
type headers struct {
	lines []string
	file  string // "" for none
}

func (f *Flags) headers() headers { return headers{lines: f.Headers, file: f.HeaderFile} }

// load returns the headers. It reads the file on every call, so that a rotated token
// takes effect without a restart.
func (h headers) load() (http.Header, error) {
	header := make(http.Header)
	for i, text := range h.lines {
		if err := addHeader(header, text); err != nil {
			return nil, fmt.Errorf("--header number %d: %w", i+1, err)
		}
	}
	if h.file == "" {
		return header, nil
	}
	content, err := bounded.ReadCredentials(h.file)
	if err != nil {
		return nil, fmt.Errorf("--header-file: %w", err)
	}
	found := false
	for i, text := range strings.Split(string(textutil.DecodeBOM(content)), "\n") {
		if text = strings.TrimSpace(text); text == "" || text[0] == '#' {
			continue
		}
		if err := addHeader(header, text); err != nil {
			return nil, fmt.Errorf("--header-file %s, line %d: %w", h.file, i+1, err)
		}
		found = true
	}
	if !found {
		return nil, fmt.Errorf(`--header-file %s is empty: write one "Name: value" per line`,
			h.file)
	}
	return header, nil
}

func addHeader(header http.Header, text string) error {
	name, value, _ := strings.Cut(text, ":")
	name, value = http.CanonicalHeaderKey(name), strings.TrimSpace(value)
	switch {
	case value == "", !httpguts.ValidHeaderFieldName(name), !httpguts.ValidHeaderFieldValue(value):
		return errors.New(`invalid header: expected "Name: value"`)
	case name == "Content-Length", name == "Transfer-Encoding", name == tokenHeader:
		return fmt.Errorf("%s is set automatically: remove it", name)
	}
	header.Add(name, value)
	return nil
}

// minSecretBytes keeps values such as "1" from garbling a message.
const minSecretBytes = 4

// redactor holds the secrets of a request, which a consumer may echo in its response.
type redactor []string

func newRedactor(u *url.URL, header http.Header) redactor {
	var r redactor
	if password, ok := u.User.Password(); u.User != nil {
		basic := base64.StdEncoding.EncodeToString([]byte(u.User.Username() + ":" + password))
		if r = append(r, password, basic); !ok {
			r = append(r, u.User.Username()) // a token in place of a user name
		}
	}
	for _, values := range u.Query() {
		r = append(r, values...)
	}
	for _, values := range header {
		for _, value := range values {
			r = append(r, value, value[strings.LastIndexAny(value, " =")+1:],
				value[strings.LastIndexByte(value, ' ')+1:])
		}
	}
	r = append(r, strings.Split(u.RawQuery, "&")...)
	slices.SortFunc(r, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return r
}

func (r redactor) redact(text string) string {
	for _, secret := range r {
		if len(secret) >= minSecretBytes {
			text = strings.ReplaceAll(text, secret, "(hidden)")
		}
	}
	return text
}
