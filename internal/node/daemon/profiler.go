package daemon

import (
	"net/http"
	"net/http/pprof"
)

// newProfiler returns the handler of /debug/pprof/. Importing net/http/pprof also publishes the
// profiles on http.DefaultServeMux, so no package that an application links may import it.
func newProfiler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index) // also serves each named profile
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}
