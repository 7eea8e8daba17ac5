package netutil

import (
	"fmt"
	"strings"
	"testing"
)

func TestListsAreBounded(t *testing.T) {
	var urls, members []string
	for i := range MaxMembers + 2 {
		urls = append(urls, fmt.Sprintf("http://h:%d", i+1))
		members = append(members, fmt.Sprintf("m%d=http://h:%d", i, i+1))
	}
	for count, ok := range map[int]bool{MaxURLs: true, MaxURLs + 1: false} {
		if _, err := ParseURLs(strings.Join(urls[:count], ",")); (err == nil) != ok {
			t.Errorf("%d URLs: %v", count, err)
		}
	}
	for count, ok := range map[int]bool{MaxMembers: true, MaxMembers + 1: false} {
		if _, err := ParseCluster(strings.Join(members[:count], ",")); (err == nil) != ok {
			t.Errorf("%d members: %v", count, err)
		}
	}
	if _, err := ParseCluster("a=" + strings.Join(urls, ",a=")); err == nil {
		t.Error("a member with too many URLs was accepted")
	}
}

// FuzzURLs checks that accepted URLs are accepted again after formatting.
func FuzzURLs(f *testing.F) {
	for _, s := range []string{
		"http://localhost:1", "https://[::1]:2,unix://a/b", "unixs:///x", "unix:y", "http://h:1/",
		"",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		urls, err := ParseURLs(text)
		for _, u := range urls {
			if _, again := ParseURLs(u.String()); err == nil && again != nil &&
				!strings.Contains(u.String(), ",") {
				t.Errorf("%q contains %q, which is rejected: %v", text, u, again)
			}
		}
	})
}

// FuzzCluster parses arbitrary text as --initial-cluster.
func FuzzCluster(f *testing.F) {
	for _, s := range []string{
		"a=http://h:1,b=http://h:2,a=http://h:3", "a", "=http://h:1", "a=b=http://h:1",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		members, err := ParseCluster(text)
		for name, urls := range members {
			if err == nil && (name == "" || len(urls) == 0) {
				t.Errorf("%q: %q has %v", text, name, urls)
			}
		}
	})
}
