package kubernetes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"
)

const (
	// appVariable makes this process act as the application in elector.yaml.
	appVariable = "CLUSTER_TEST_APP"
	// workEvery is the interval between a leader's requests, and workTimeout bounds each one.
	workEvery   = 20 * time.Millisecond
	workTimeout = time.Second
	// guardAddress is where the test receives the leaders' requests.
	guardAddress = "10.1.0.1:8000"
)

// runApp serves its pod name over HTTP and, while its elector reports it as the leader, sends
// requests to the guard.
func runApp() {
	pod, _ := os.Hostname()
	go func() {
		fmt.Println(http.ListenAndServe(":8080", http.HandlerFunc( //nolint:gosec // only for tests
			func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, pod) })))
		os.Exit(1)
	}()
	c := http.Client{Timeout: workTimeout}
	for range time.Tick(workEvery) {
		if token := leads(&c); token != "" {
			resp, err := c.PostForm("http://"+guardAddress, url.Values{"pod": {pod}, "token": {token}})
			if err == nil {
				_ = resp.Body.Close()
			}
		}
	}
}

// leads returns the fencing token if this pod is the leader, and "" otherwise.
func leads(c *http.Client) string {
	resp, err := c.Get("http://localhost:4040/leader")
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	var state struct{ Token json.Number }
	if resp.StatusCode != http.StatusOK || json.NewDecoder(resp.Body).Decode(&state) != nil {
		return ""
	}
	return state.Token.String()
}
