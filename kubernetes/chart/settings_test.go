package chart

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	ifNew     = "KVORUM_AUTOPILOT_IF_NEW"
	autopilot = "--autopilot"
	shares    = "KVORUM_KUBERNETES_SHARES"
	peerTLS   = "--listen-peer-urls=https"

	allOn  = "{autopilot: true, kubernetesShares: true, tls: {peers: true}}"
	allOff = "{autopilot: false, kubernetesShares: false, tls: {peers: false}}"
)

var setting = regexp.MustCompile(strings.Join([]string{ifNew, autopilot, shares, peerTLS}, "|"))

func checkSettings(t *testing.T, text string, want ...string) {
	t.Helper()
	if got := setting.FindAllString(text, -1); !slices.Equal(got, want) {
		t.Errorf("the pods have %q, want %q", got, want)
	}
}

// TestProceduresKeepSettings checks that "auto" keeps what a cluster had before each procedure.
func TestProceduresKeepSettings(t *testing.T) {
	for name, procedure := range map[string]func(*cluster){
		"upgrade":                    func(*cluster) {},
		"upgrade without the record": func(c *cluster) { c.delete("ConfigMap") },
		"pause":                      func(c *cluster) { c.apply("replicas: 0") },
		"expand":                     func(c *cluster) { c.delete("StatefulSet") },
		"expand while paused":        func(c *cluster) { c.delete("StatefulSet", "Pod") },
		"expand without the record":  func(c *cluster) { c.delete("StatefulSet", "ConfigMap") },
		"reinstall":                  (*cluster).uninstall,
	} {
		t.Run(name, func(t *testing.T) {
			for values, want := range map[string][]string{
				"": {ifNew, shares, peerTLS}, allOn: {shares, peerTLS, autopilot}, allOff: nil,
			} {
				c := newCluster(t)
				checkSettings(t, c.apply(values), want...)
				procedure(c)
				checkSettings(t, c.apply(""), want...)
			}
		})
	}
}

func TestValuesOverrideSettings(t *testing.T) {
	c := newCluster(t)
	c.apply("replicas: 1")
	checkSettings(t, c.apply(allOff))
	c.scale(1)
	checkSettings(t, c.apply(allOn), shares, peerTLS, autopilot)
}

func TestSettingsOfNewAndUnknownClusters(t *testing.T) {
	c := newCluster(t)
	c.apply(allOff)
	c.uninstall()
	c.delete("PersistentVolumeClaim")
	checkSettings(t, c.apply(""), ifNew, shares, peerTLS)

	c.uninstall()
	c.delete("ConfigMap")
	checkSettings(t, c.apply(""), ifNew, peerTLS)

	checkSettings(t, helmTemplate(t).apply("tls: {peerSecret: a}"), ifNew, shares, peerTLS)
	checkSettings(t, helmTemplate(t).apply("{tls: {secret: a}, kubernetesShares: false}"),
		ifNew, peerTLS)
}
