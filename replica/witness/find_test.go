package witness

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
)

// TestHasRecordWithoutListing distinguishes a store that cannot list from one that fails.
func TestHasRecordWithoutListing(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	for code, unsupported := range map[string]bool{"NoSuchKey": true, "NoSuchBucket": false} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<Error><Code>"+code+"</Code></Error>", http.StatusNotFound)
		}))
		_, err := Provider{}.HasRecord(t.Context(), 1, "s3://site/kvorum?endpoint="+store.URL)
		store.Close()
		if err == nil || errors.Is(err, errors.ErrUnsupported) != unsupported {
			t.Errorf("%s: got %v", code, err)
		}
	}
}
