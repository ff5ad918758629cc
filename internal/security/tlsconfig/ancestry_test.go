package tlsconfig_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// signed is a certificate with its key. Unlike package authority, it lets a certificate outlive its CA.
type signed struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

// sign issues a certificate with a new key. The zero value issues a root.
func (by signed) sign(name string, days int) signed {
	_, key, err := ed25519.GenerateKey(nil)
	check(err)
	return by.signKey(key, name, days)
}

func (by signed) signKey(key ed25519.PrivateKey, name string, days int) signed {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: name != "leaf", BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-200 * day), NotAfter: time.Now().Add(time.Duration(days) * day),
	}
	if by.cert == nil {
		by = signed{template, key}
	}
	return signed{must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key)))), key}
}

func reportOn(t *testing.T, presented, trusted []signed) tlsconfig.Report {
	write := func(all []signed) string {
		var text []byte
		for _, s := range all {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.cert.Raw})...)
		}
		path := filepath.Join(t.TempDir(), "file.pem")
		check(os.WriteFile(path, text, 0o600))
		return path
	}
	return must(tlsconfig.Files{Cert: write(presented), CA: write(trusted)}.Check(tlsconfig.Use{}, time.Now()))
}

func TestACertificateEndsWithTheFirstOfItsChain(t *testing.T) {
	var self signed
	short, long, soon, expired := self.sign("root", 90), self.sign("root", 3650), self.sign("root", 10), self.sign("root", -1)
	renewed := self.signKey(short.key, "root", 400)
	belowShort, belowLong := short.sign("issuing", 1000), long.sign("issuing", 60)
	for name, c := range map[string]struct {
		presented, trusted []signed
		days               int
		issue              string
	}{
		"a short CA":                       {[]signed{short.sign("leaf", 730)}, []signed{short}, 90, ""},
		"the old CA of a rotation":         {[]signed{short.sign("leaf", 730)}, []signed{long, short}, 90, ""},
		"the new CA of a rotation":         {[]signed{long.sign("leaf", 730)}, []signed{expired, soon, long}, 730, ""},
		"a CA renewed with its key":        {[]signed{short.sign("leaf", 730)}, []signed{short, renewed}, 400, ""},
		"a renewal that is not trusted":    {[]signed{short.sign("leaf", 730), renewed}, []signed{short}, 90, ""},
		"a short intermediate":             {[]signed{belowLong.sign("leaf", 730), belowLong}, []signed{long}, 60, ""},
		"the root of a trusted issuing CA": {[]signed{belowShort.sign("leaf", 730), belowShort}, []signed{belowShort, short}, 90, ""},
		"both expire soon":                 {[]signed{soon.sign("leaf", 20)}, []signed{soon}, 10, "authority that expires"},
		"an expired CA":                    {[]signed{expired.sign("leaf", 730)}, []signed{expired, long}, -1, "authority that expired"},
	} {
		report := reportOn(t, c.presented, c.trusted)
		days, issue := int(time.Until(report.Expires()).Round(day)/day), report.Worst().What
		if days != c.days || !strings.Contains(issue, c.issue) || (c.issue == "" && issue != "") {
			t.Errorf("%s: %d days and %q, want %d and %q", name, days, issue, c.days, c.issue)
		}
	}
}

func TestTheIDsTellWhetherAPeerAcceptsACertificate(t *testing.T) {
	var self signed
	root := self.sign("root", 900)
	issuing := root.sign("issuing", 800)
	leaf := issuing.sign("leaf", 700)
	for i, presented := range [][]signed{{leaf}, {leaf, issuing}} {
		own := reportOn(t, presented, []signed{issuing})
		for j, trusted := range []signed{root, issuing, self.signKey(root.key, "root", 999), self.sign("root", 900), root.sign("issuing", 800)} {
			peer := reportOn(t, presented, []signed{trusted})
			shared := slices.ContainsFunc(own.ChainIDs, func(id uint64) bool { return slices.Contains(peer.TrustedIDs, id) })
			if shared != (len(peer.Issues) == 0) {
				t.Errorf("chain %d and CA %d: a shared ID is %v, but the issues are %v", i, j, shared, peer.Issues)
			}
		}
	}
}
