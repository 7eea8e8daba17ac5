package place

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/replica/archive"
)

func TestBucket(t *testing.T) {
	fake, place := newBucket(t)
	fake.objects["a/c"] = nil // outside the prefix
	s, ctx := mustOpen(t, place), t.Context()
	if s.String() != "s3://backups/a/b" {
		t.Errorf("location is %s", s)
	}
	var names []string
	for i := range 10 {
		name := fmt.Sprintf("run-%d/x", i)
		names = append(names, name)
		if err := s.Create(ctx, name, []byte(name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Create(ctx, names[0], nil); !errors.Is(err, archive.ErrExists) {
		t.Errorf("created again: %v", err)
	}
	if err := s.Put(ctx, names[0], []byte("new")); err != nil {
		t.Error(err)
	}
	if b, err := s.Read(ctx, names[0]); err != nil || string(b) != "new" {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := s.Read(ctx, "none"); !errors.Is(err, archive.ErrNotExist) {
		t.Errorf("read of a missing object: %v", err)
	}
	if err := s.Remove(ctx, names[9]); err != nil {
		t.Error(err)
	}
	if err := s.Remove(ctx, names[9]); err != nil {
		t.Errorf("remove a missing object: %v", err)
	}
	var got []string
	err := s.List(ctx, "run-", names[1], func(o archive.Object) error {
		got = append(got, o.Name)
		return nil
	})
	if err != nil || !slices.Equal(got, names[2:9]) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestChecksumSHA256(t *testing.T) {
	fake, place := newBucket(t)
	fake.handle(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Content-MD5") != "" {
			t.Error("the upload has Content-MD5")
		}
		return false
	})
	must(t, mustOpen(t, place+"&checksum=sha256").Put(t.Context(), "x", []byte("x")))
}

func TestDirectoryBucketGetsNoContentMD5(t *testing.T) {
	fake, _ := newBucket(t)
	fake.handle(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Query().Has("session"):
			fmt.Fprint(w, "<CreateSessionResult><Credentials><AccessKeyId>k</AccessKeyId>"+
				"<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>"+
				"<Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></CreateSessionResult>")
		case r.Header.Get("Content-MD5") != "", r.Header.Get("X-Amz-Checksum-Sha256") == "":
			fail(w, http.StatusNotImplemented, "NotImplemented")
		}
		return true
	})
	s := mustOpen(t, "s3://backups--usw2-az1--x-s3/a?endpoint="+fake.url)
	must(t, s.Create(t.Context(), "x", []byte("x")))
}

func TestRetries(t *testing.T) {
	fake, place := newBucket(t)
	s, ctx := mustOpen(t, place), t.Context()
	for code, status := range map[string]int{
		"SlowDown": 503, "InternalError": 500, "Busy": 429, "ConditionalRequestConflict": 409,
		"KMS.ThrottlingException": 400,
	} {
		// Only the last attempt of each request succeeds.
		fake.handle(func(w http.ResponseWriter, _ *http.Request) bool {
			if fake.requests%maxAttempts == 0 {
				return false
			}
			fail(w, status, code)
			return true
		})
		for range 3 { // more failures than the SDK's retry quota allows
			must(t, s.Create(ctx, "x", []byte("x")))
			_, err := s.Read(ctx, "x")
			must(t, errors.Join(err, list(t, s), s.Remove(ctx, "x")))
		}
	}
	fake.handle(func(w http.ResponseWriter, _ *http.Request) bool {
		fail(w, http.StatusServiceUnavailable, "SlowDown")
		return true
	})
	wantError(t, list(t, s), "throttling")
	fake.change(func() {
		if fake.requests != maxAttempts {
			t.Errorf("%d attempts, want %d", fake.requests, maxAttempts)
		}
	})
}

func TestCreateWithLostResponse(t *testing.T) {
	fake, place := newBucket(t)
	s := mustOpen(t, place)
	for _, want := range []error{nil, archive.ErrExists} {
		fake.handle(func(w http.ResponseWriter, r *http.Request) bool {
			if fake.requests > 1 {
				return false
			}
			fake.serve(httptest.NewRecorder(), r)
			fail(w, http.StatusBadGateway, "BadGateway")
			return true
		})
		if err := s.Create(t.Context(), "claim", []byte("same")); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestInterruptedDownload(t *testing.T) {
	fake, place := newBucket(t)
	s := mustOpen(t, place)
	must(t, s.Put(t.Context(), "x", []byte("whole")))
	for _, failures := range []int{maxDownloads - 1, maxDownloads} {
		fake.handle(func(w http.ResponseWriter, _ *http.Request) bool {
			if fake.requests > failures {
				return false
			}
			w.Header().Set("Content-Length", "5")
			fmt.Fprint(w, "wh")
			return true
		})
		data, err := s.Read(t.Context(), "x")
		if failures == maxDownloads {
			wantError(t, err, "unexpected EOF")
		} else if err != nil || string(data) != "whole" {
			t.Errorf("got %q, %v", data, err)
		}
	}
}

func TestErrorsGiveTheCause(t *testing.T) {
	fake, place := newBucket(t)
	s := mustOpen(t, place)
	for _, c := range []struct {
		status                      int
		code, message, region, want string
	}{
		{404, "NoSuchBucket", "", "", "bucket backups does not exist"},
		{404, "", "", "", "check the endpoint"},
		{403, "InvalidObjectState", "", "", "cold storage"},
		{403, "RequestTimeTooSkewed", "", "", "clock of this machine"},
		{301, "PermanentRedirect", "", "eu-west-1", "set region=eu-west-1"},
		{301, "PermanentRedirect", "", "", "region or endpoint"},
		{400, "AuthorizationHeaderMalformed", "expecting 'eu-north-1'", "", "region=eu-north-1"},
		{403, "AccessDenied", "", "eu-west-1", "allow s3:GetObject"},
		{403, "AccessDenied", "not authorized to perform: kms:Decrypt", "", "the KMS key"},
		{400, "KMS.DisabledException", "", "", "enable the key"},
		{403, "QuotaExceeded", "over quota", "", "over quota"},
		{403, "SignatureDoesNotMatch", "", "", "rejected the credentials"},
		{400, "ExpiredToken", "", "eu-west-1", "rejected the credentials"},
	} {
		fake.handle(func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("X-Amz-Bucket-Region", c.region)
			w.WriteHeader(c.status)
			if c.code != "" {
				fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", c.code,
					c.message)
			}
			return true
		})
		_, err := s.Read(t.Context(), "x")
		wantError(t, err, c.want)
		if errors.Is(err, archive.ErrUnavailable) != (c.code == "InvalidObjectState") {
			t.Errorf("%s: only cold storage is ErrUnavailable: %v", c.code, err)
		}
		blames := strings.Contains(fmt.Sprint(err), "credentials")
		if errors.Is(err, archive.ErrNotExist) ||
			blames != strings.Contains(c.want, "credentials") {
			t.Errorf("%d %s has the wrong cause: %v", c.status, c.code, err)
		}
	}
}

func TestInvalidListingIsNotEmpty(t *testing.T) {
	fake, place := newBucket(t)
	const truncated = "<ListBucketResult><IsTruncated>true</IsTruncated>%s</ListBucketResult>"
	for body, want := range map[string]string{
		"":                                  "not an S3 listing",
		"<html><body>Sign in</body></html>": "not an S3 listing",
		fmt.Sprintf(truncated, ""):          "incomplete",
		fmt.Sprintf(truncated, "<NextContinuationToken>a</NextContinuationToken>"): "incomplete",
	} {
		fake.handle(func(w http.ResponseWriter, _ *http.Request) bool {
			fmt.Fprint(w, body)
			return true
		})
		wantError(t, list(t, mustOpen(t, place)), want)
	}
}

// TestGoogleConditionalWrite uses a store that, like Google's, ignores If-None-Match and
// rejects a mix of x-amz and x-goog headers.
func TestGoogleConditionalWrite(t *testing.T) {
	fake, place := newBucket(t)
	fake.handle(func(w http.ResponseWriter, r *http.Request) bool {
		r.Header.Del("If-None-Match")
		if r.Header.Get("X-Goog-If-Generation-Match") != "0" {
			return false
		}
		checkGoogleSignature(t, r)
		r.Header.Set("If-None-Match", "*")
		return false
	})
	s := mustOpen(t, strings.Replace(place, "a/b", "a b/c+d", 1)+"&provider=gcs")
	must(t, s.Create(t.Context(), "claim", []byte("first")))
	if err := s.Create(t.Context(), "claim", []byte("second")); !errors.Is(err, archive.ErrExists) {
		t.Errorf("the second create returned %v", err)
	}
	must(t, s.Put(t.Context(), "claim", []byte("third")))
	if !isGoogleEndpoint("https://storage.googleapis.com") || isGoogleEndpoint(fake.url) {
		t.Error("Google's endpoint is not recognized by its host name")
	}
}

func checkGoogleSignature(t *testing.T, r *http.Request) {
	form := regexp.MustCompile(`^GOOG4-HMAC-SHA256 Credential=k/(\d{8}/us-east-1/storage/` +
		`goog4_request), SignedHeaders=(\S+), Signature=(\w+)$`)
	match := form.FindStringSubmatch(r.Header.Get("Authorization"))
	if match == nil {
		t.Errorf("malformed Authorization: %s", r.Header.Get("Authorization"))
		return
	}
	scope, signed, signature := match[1], strings.Split(match[2], ";"), match[3]
	for name := range r.Header {
		name = strings.ToLower(name)
		if strings.HasPrefix(name, "x-amz-") ||
			strings.HasPrefix(name, "x-goog-") && !slices.Contains(signed, name) {
			t.Errorf("header %s is not allowed, or not signed", name)
		}
	}
	r.Header.Set("Host", r.Host)
	lines := []string{"PUT", "/backups/a%20b/c%2Bd/claim", r.URL.RawQuery}
	for _, name := range signed {
		lines = append(lines, name+":"+r.Header.Get(name))
	}
	lines = append(lines, "", match[2], r.Header.Get("X-Goog-Content-Sha256"))
	sign := func(key []byte, text string) []byte {
		mac := hmac.New(sha256.New, key)
		_, _ = io.WriteString(mac, text)
		return mac.Sum(nil)
	}
	key := sign(sign(sign(sign([]byte("GOOG4s"), scope[:8]), "us-east-1"), "storage"),
		"goog4_request")
	want := sign(key, fmt.Sprintf("GOOG4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Goog-Date"),
		scope, sha256.Sum256([]byte(strings.Join(lines, "\n")))))
	if signature != fmt.Sprintf("%x", want) || r.RequestURI != lines[1] {
		t.Errorf("%s has signature %s, want %x", r.RequestURI, signature, want)
	}
}
