package chart

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"reflect"
	"strings"
	"testing"
)

const generatedSecret = "Secret/kvorum-generated-peer"

// checkGenerated checks that the generated certificate serves both sides of a peer connection.
func checkGenerated(c *cluster) {
	c.t.Helper()
	file := func(name string) []byte {
		text := c.objects[generatedSecret]["data"].(map[string]any)[name].(string)
		data, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			c.t.Fatal(err)
		}
		return data
	}
	pair, err := tls.X509KeyPair(file("tls.crt"), file("tls.key"))
	if err != nil {
		c.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(file("ca.crt"))
	for name, usage := range map[string]x509.ExtKeyUsage{
		"kvorum-members": x509.ExtKeyUsageServerAuth,
		"kvorum-7.kvorum-members." + c.namespace + ".svc": x509.ExtKeyUsageClientAuth,
	} {
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{
			Roots: roots, DNSName: name, KeyUsages: []x509.ExtKeyUsage{usage},
		}); err != nil {
			c.t.Error(err)
		}
	}
}

func TestGeneratedCertificateIsKept(t *testing.T) {
	c := newCluster(t)
	c.apply("")
	checkGenerated(c)
	first := c.objects[generatedSecret]
	for _, values := range []string{"image: other", "tls: {secret: clients}"} {
		text := c.apply(values)
		if !reflect.DeepEqual(c.objects[generatedSecret], first) ||
			!strings.Contains(text, "secretName: kvorum-generated-peer") {
			t.Errorf("%s: the peers' certificate has changed", values)
		}
	}
	c.namespace = "restored"
	c.apply("")
	checkGenerated(c)
}

func TestPeerTLSChangesInTwoSteps(t *testing.T) {
	c := newCluster(t)
	c.apply(allOff)
	if text := c.apply(""); !strings.Contains(text, "Any pod can act as a member") {
		t.Error("the notes omit the open peer port")
	}
	c.reject("tls: {peers: true}", "tls.peers=prepare")
	c.reject("tls: {secret: a}", "tls.peers=prepare")
	withoutCertificate := c.objects["Pod/kvorum-0"]

	text := c.apply("tls: {peers: prepare}")
	checkSettings(t, text)
	if !strings.Contains(text, "--peer-trusted-ca-file=/peer-tls/ca.crt") {
		t.Error("the first step installs no certificate")
	}
	c.objects["Pod/kvorum-0"] = withoutCertificate
	c.reject("tls: {peers: true}", "pod kvorum-0 could not reach")
	c.scale(3)
	checkSettings(t, c.apply("tls: {peers: true}"), peerTLS)
	c.reject("tls: {peers: false}", "tls.peers=prepare")
}

func TestPausedClusterSwitchesAtOnce(t *testing.T) {
	c := newCluster(t)
	c.apply(allOff)
	c.apply("{replicas: 0, tls: {peers: true}}")
	checkSettings(t, c.apply(""), peerTLS)
}

func TestForgottenValuesKeepTLS(t *testing.T) {
	c := newCluster(t)
	c.apply("tls: {secret: a}")
	c.reject("image: other", "--reset-then-reuse-values")
}

func TestPeerFlagsAreLeftAlone(t *testing.T) {
	const values = "flags: {peer-auto-tls: true, listen-peer-urls: 'https://0.0.0.0:2380'}"
	c := newCluster(t)
	c.apply(values)
	if strings.Contains(c.apply(values), "--peer-cert-file") {
		t.Error("the chart adds a certificate to the operator's own peer settings")
	}
}

func TestTemplateRequiresPeerSettings(t *testing.T) {
	helmTemplate(t).reject("", "set tls.peerSecret")
	checkSettings(t, helmTemplate(t).apply("tls: {peers: false}"), ifNew, shares)
}
