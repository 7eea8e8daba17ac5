package place

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestInvalidLocations(t *testing.T) {
	newBucket(t)
	t.Chdir(t.TempDir())
	for want, texts := range map[string][]string{
		"expected a directory": {"", "ftp://x", "s3://", "s3:///b", " s3://b", "s4://b", "s3://%"},
		"mistyped URL": {
			"s3:/b/p?endpoint=x", "s3:host:9000/b", "s3:b", "s3//b/p", "S3:/b", "s3/b", "s3;//b",
			`s3:\\b`, "gs:/b", "file:/a", "https:/host/b", "/etc/kvorum/s3:/b", "b/p?region=r",
			"b.s3.example.com/p", "10.0.0.1/b", "minio//b", "arn:aws:s3:::b", "s3:/k:hunter2@b",
		},
		"remote location": {"localhost:/export", "me@host:backups", "host:9000/b", "remote:b"},
		"unexpanded": {
			"~", "~/b", "~me/b", "${B}/p", "$B", "/mnt/$(POD_NAME)", "%BACKUPS%/p", "/mnt/{{ x }}",
		},
		"quote or a space":  {`"/mnt/b"`, " /mnt/b", "/mnt/b\n"},
		"file:///":          {"file://elsewhere/a", "file://~/a", "file:///a?region=r"},
		"googleapis.com":    {"gs://b/p"},
		"?endpoint=https:":  {"https://k:hunter2@host/b"},
		"AWS_ACCESS_KEY_ID": {"s3://k:hunter2@b/p"},
		"not a valid URL":   {"s3://k:hunter2/x@b/p"},
		"not a bucket name": {"s3://host:9000/b", "s3://s3.amazonaws.com/b", "s3://$B/p"},
		"malformed": {
			"s3://b?endpoint=http://h;region=r", "s3://b/p&endpoint=h", "s3://b/p#x", "s3://b?a=%",
		},
		"unknown name": {"s3://b?endpont=x", "s3://b?secret=hunter2"},
		"not an endpoint": {
			"s3://b?endpoint=", "s3://b?endpoint=h:9000", "s3://b?endpoint=htps://k:hunter2@h",
			"s3://b?endpoint=http://h?region=r",
		},
		"separate parameters": {"s3://b?region=r?endpoint=http://h"},
		"repeated":            {"s3://b?region=a&region=b"},
		"true or false":       {"s3://b?path-style=no", "s3://b?instance-role"},
		"expected gcs":        {"s3://b?provider=x"},
		"md5 or sha256":       {"s3://b?checksum=x"},
	} {
		for _, text := range texts {
			_, err := Open(text, "", true)
			if err == nil || !strings.Contains(err.Error(), want) ||
				strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q: got %v, want %q and no password", text, err, want)
			}
		}
	}
}

func TestDirectories(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	must(t, os.Mkdir("$exists", 0o700))
	texts := []string{
		"backup", "s3", "s3-copy/a", "backup.d/a", "../a", "./~", "./$B", dir + "/$exists",
		filepath.Join(dir, "a b", "me@host"), dir + "//a",
	}
	if runtime.GOOS != "windows" {
		texts = append(texts, "./s3:/b", dir+"/2026-12-20T14:03", "file://"+dir+"/$B")
	}
	for _, text := range texts {
		if _, err := Open(text, "", true); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
	if _, err := Open("none", "", false); !os.IsNotExist(err) {
		t.Errorf("a missing directory: %v", err)
	}
}

func FuzzLocation(f *testing.F) {
	for _, text := range []string{"s3://b/p?endpoint=http://h&region=r", "s3:/b", "~/a", "a?b@c"} {
		f.Add(text)
	}
	f.Add("file://localhost/a%20b")
	f.Fuzz(func(t *testing.T, text string) {
		if dir, bucket, err := parse(text); err == nil && (dir == "") == (bucket == nil) {
			t.Errorf("%q is parsed as directory %q and bucket %v", text, dir, bucket)
		}
		if checkPath("s3:"+text) == nil {
			t.Errorf("s3:%s is accepted as a directory", text)
		}
		_ = redact(text)
		u, err := url.Parse(text)
		if err != nil {
			return
		}
		b, err := parseBucketURL(u)
		if err == nil && (b.name == "" || b.endpoint == "" && u.Query().Has("endpoint")) {
			t.Errorf("%q is parsed as %+v", text, b)
		}
	})
}

// Release 8451e20 created such a directory, and its member must still start.
func TestExistingDirectoryWithAnOddName(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.MkdirAll("~/b", 0o700), checkPath("~/b")); err != nil {
		t.Error(err)
	}
}
