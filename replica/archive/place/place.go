package place

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/archive"
)

// errForm describes the valid locations.
var errForm = errors.New("expected a directory or s3://BUCKET/PREFIX")

// Open returns the store at a location. If keyFile is not empty, new objects are encrypted
// with the age keys in that file; the keys never reach the store. If make is true, a missing
// directory is created on first use.
//
// A path that looks like a mistyped URL or contains an unexpanded variable is rejected,
// unless it exists. To create such a directory, start its name with "./" or use a file:// URL.
func Open(text, keyFile string, make bool) (archive.Store, error) {
	store, err := open(text, make)
	if err != nil || keyFile == "" {
		return store, err
	}
	return withEncryption(store, keyFile)
}

func open(text string, make bool) (archive.Store, error) {
	dir, u, err := parse(text)
	switch {
	case err != nil:
		return nil, err
	case u != nil:
		return openBucket(u)
	}
	return archive.OpenDirectory(dir, make)
}

// parse returns either the path of a directory or the URL of a bucket.
func parse(text string) (dir string, bucket *url.URL, err error) {
	if text == "" {
		return "", nil, errForm
	}
	scheme, _, isURL := strings.Cut(text, "://")
	if !isURL {
		return text, nil, checkPath(text)
	}
	u, err := url.Parse(text)
	switch {
	case err != nil: // The error would repeat the URL, including any password.
		return "", nil, fmt.Errorf("%q is not a valid URL: %w", redact(text), errForm)
	case scheme == "s3":
		return "", u, nil
	case scheme == "gs" || scheme == "gcs":
		return "", nil, fmt.Errorf("%q is not supported: for Google Cloud Storage, use "+
			"'s3://%s%s?endpoint=https://storage.googleapis.com'", redact(text), u.Host, u.Path)
	case scheme == "http" || scheme == "https":
		return "", nil, fmt.Errorf("%q is an endpoint: %w?endpoint=%s://%s", redact(text),
			errForm, scheme, u.Host)
	case scheme != "file":
		return "", nil, fmt.Errorf("%q has an unsupported scheme: %w", redact(text), errForm)
	case u.Host != "" && u.Host != "localhost" || u.Path == "" || u.RawQuery+u.Fragment != "":
		return "", nil, fmt.Errorf("%q is not a valid file URL: expected an absolute path "+
			"without a host or parameters, such as file:///var/backups/kvorum", redact(text))
	}
	return u.Path, nil, nil
}

// pathMistakes are the texts that are valid paths, but almost certainly mean something else.
// As directories, they would put the backups on the member's own disk.
var pathMistakes = []struct {
	pattern func() *regexp.Regexp
	problem string
}{
	{
		textutil.Regexp(`^~|\$[{(A-Za-z_]|%[A-Za-z_]\w+%|\{\{`),
		"contains an unexpanded ~ or variable: write the full path",
	},
	{
		textutil.Regexp(`^[\s"']|[\s"']$`),
		"starts or ends with a quote or a space: remove it",
	},
	{
		// s3:/b, s3//b, s3/b, /cwd/s3:/b, b?region=r, storage.example.com/b
		textutil.Regexp(`(?i)^(s3|gs|https?|file)[:;/\\].|^[^/]+//|/(s3|gs|https?):/|` +
			`\?.*=|^([\w-]+\.){2,}[\w-]+/|^arn:`),
		"looks like a mistyped URL: write s3://BUCKET/PREFIX, with ?endpoint=https://HOST " +
			"for a provider other than AWS",
	},
	{
		// host:/export, remote:bucket, //host/share, \\host\share
		textutil.Regexp(`^[^/]*:|^//|^\\\\`),
		"looks like a remote location: mount it and specify the mount point, " +
			"or write s3://BUCKET/PREFIX",
	},
}

// checkPath returns an error if path is probably not meant as a local directory.
func checkPath(path string) error {
	// A Windows drive or share is not a mistake on Windows.
	rest := filepath.ToSlash(path[len(filepath.VolumeName(path)):])
	if strings.HasPrefix(rest, "./") || strings.HasPrefix(rest, "../") {
		return nil
	}
	for _, mistake := range pathMistakes {
		if !mistake.pattern().MatchString(rest) {
			continue
		}
		if _, err := os.Stat(path); err == nil { // possibly the archive of an earlier release
			return nil
		}
		escape := "start it with ./"
		if filepath.IsAbs(path) {
			escape = "create it first"
		}
		return fmt.Errorf("%q %s (to use a local directory with this name, %s)", redact(path),
			mistake.problem, escape)
	}
	return nil
}

// redact removes the parts of a location that may hold a secret: user info and parameters.
func redact(text string) string {
	if at := strings.LastIndexByte(text, '@'); at >= 0 {
		query := strings.IndexByte(text, '?')
		if query >= 0 && query < at {
			return "..."
		}
		text = "..." + text[at:]
	}
	if path, _, found := strings.Cut(text, "?"); found {
		return path + "?..."
	}
	return text
}
