package bundle_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// newIntermediate returns the directory of a CA that a root has signed.
func newIntermediate(t *testing.T) (dir authority.Dir, root *x509.Certificate) {
	template := func(name string) *x509.Certificate {
		v := authority.Days(1000)
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: v.From, NotAfter: v.Until, IsCA: true, BasicConstraintsValid: true}
	}
	rootKey, key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	sign := func(name string, key *ecdsa.PrivateKey) *x509.Certificate {
		return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template(name), template("root"), key.Public(), rootKey))))
	}
	dir = authority.Dir(t.TempDir())
	check(os.WriteFile(dir.CA(), authority.Encode(sign("issuing", key)), 0o600))
	check(os.WriteFile(dir.Key(), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}), 0o600))
	return dir, sign("root", rootKey)
}

func TestClientsOfAnIntermediateCANeedOnlyTheRoot(t *testing.T) {
	company, root := newIntermediate(t)
	rotated := newCluster(t, threeHosts, bundle.Options{})
	must(rotated.RotateCA(company))
	must(rotated.RotateCA(company))
	must(bundle.Dir(company).Init(strings.Fields(threeHosts), bundle.Options{}))

	for _, dir := range []bundle.Dir{bundle.Dir(company), rotated} {
		chain := []byte(bundleOf(dir, "10.0.0.1").Node.Cert)
		o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
		o.Roots.AddCert(root)
		o.Intermediates.AppendCertsFromPEM(chain)
		if _, err := tlsconfig.Certificates(chain)[0].Verify(o); err != nil {
			t.Error(err)
		}
	}
}

func TestAHandshakeShowsTheStageThatAServerHasCompleted(t *testing.T) {
	first, _ := newIntermediate(t)
	sameName, _ := newIntermediate(t)
	dir := bundle.Dir(first)
	must(dir.Init(strings.Fields(threeHosts), bundle.Options{}))
	m := installed(t, dir, "10.0.0.1")
	clear(m.running)
	certs := m.Root + "/etc/miruvor/certs/"
	probe := func() bundle.Handshake {
		files := tlsconfig.Files{CA: certs + "ca.pem", Cert: certs + "node.pem", Key: certs + "node.key"}
		listener := must(tls.Listen("tcp", "127.0.0.1:0", must(files.ServerConfig("h2"))))
		defer listener.Close()
		go func() {
			conn := must(listener.Accept())
			defer conn.Close()
			conn.Read(make([]byte, 1))
		}()
		return must(bundle.Probe(t.Context(), listener.Addr().String()))
	}

	rotation := must(dir.RotateCA(sameName)).Rotation
	ca := must(authority.Dir(dir).Signer())
	for _, before := range []string{"does not trust the new CA", "no certificate of the new CA", "still trusts the former CA"} {
		expectError(t, rotation.Check(probe(), ca), before)
		must(m.install(bundleOf(dir, "10.0.0.1")))
		check(rotation.Check(probe(), ca))
		rotation = must(dir.CompleteStage(rotation.Stage)).Rotation
	}
}
