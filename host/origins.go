package host

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

func (c Config) validateOrigins() error {
	for _, entry := range c.AllowedOrigins {
		if _, err := netutil.ParseOrigin(entry); err != nil && entry != netutil.AnyOrigin {
			return fmt.Errorf("host: Config.AllowedOrigins: %w", err)
		}
	}
	return nil
}

// allowOrigins implements Config.AllowedOrigins.
func allowOrigins(origins []string, next http.Handler) http.Handler {
	policy := netutil.OriginPolicy{Origins: origins}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := errors.Join(policy.CheckHost(r), policy.CheckOrigin(r)); err != nil {
			http.Error(w, err.Error()+"; use this server's IP address or localhost in the URL, "+
				"or add the page's origin to host.Config.AllowedOrigins", http.StatusForbidden)
			return
		}
		header, page := w.Header(), r.Header.Get("Origin")
		if len(origins) > 0 {
			header.Add("Vary", "Origin")
		}
		if page == "" || !policy.Lists(page) {
			next.ServeHTTP(w, r)
			return
		}
		header.Set("Access-Control-Allow-Origin", page)
		// With credentials, any site could act as its visitor.
		if !slices.Contains(origins, netutil.AnyOrigin) {
			header.Set("Access-Control-Allow-Credentials", "true")
		}
		method := r.Header.Get("Access-Control-Request-Method")
		if r.Method != http.MethodOptions || method == "" {
			next.ServeHTTP(w, r)
			return
		}
		header.Set("Access-Control-Allow-Methods", method)
		header.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
		w.WriteHeader(http.StatusNoContent)
	})
}
