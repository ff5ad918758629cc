package tlsconfig_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/tlsconfig"
)

func TestEmptyFilesMeanNoEncryption(t *testing.T) {
	for name, load := range map[string]func() (credentials.TransportCredentials, error){
		"server": tlsconfig.Files{}.Server,
		"client": tlsconfig.Files{}.Client,
	} {
		c, err := load()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if p := c.Info().SecurityProtocol; p != "insecure" {
			t.Errorf("%s speaks %q, want insecure", name, p)
		}
	}
}

func TestHandshakeSucceedsWithASharedCA(t *testing.T) {
	ours := newAuthority(t)
	if err := shake(t, ours.files, ours.files); err != nil {
		t.Errorf("one authority: %v", err)
	}
}

func TestServerWithACARequiresAClientCertificate(t *testing.T) {
	ours := newAuthority(t)
	nameless := tlsconfig.Files{CA: ours.files.CA}
	if err := shake(t, ours.files, nameless); err == nil {
		t.Error("a client without a certificate was let in")
	}
	open := ours.files
	open.CA = ""
	if err := shake(t, open, nameless); err != nil {
		t.Errorf("a server without an authority refused a client without a certificate: %v", err)
	}
}

func TestUntrustedCAIsRefused(t *testing.T) {
	ours, foreign := newAuthority(t), newAuthority(t)
	if err := shake(t, ours.files, foreign.files); err == nil {
		t.Error("hands were shaken across authorities")
	}
}

func TestErrorsNameTheFlagOrTheFile(t *testing.T) {
	ours := newAuthority(t)
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		files tlsconfig.Files
		want  string
	}{
		{tlsconfig.Files{CA: ours.files.CA}, "--tls-cert"},
		{tlsconfig.Files{Cert: ours.files.Cert}, "go together"},
		{tlsconfig.Files{Cert: "/nowhere/cert", Key: ours.files.Key}, "/nowhere/cert"},
		{tlsconfig.Files{Cert: ours.files.Cert, Key: ours.files.Key, CA: text}, text},
	} {
		_, err := c.files.Server()
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: error %v does not say %q", c.files, err, c.want)
		}
	}
}

func TestFilesSavedOnWindowsLoadOrNameTheCause(t *testing.T) {
	files := newAuthority(t).files
	for _, path := range []*string{&files.CA, &files.Cert, &files.Key} {
		original, err := os.ReadFile(*path)
		if err != nil {
			t.Fatal(err)
		}
		*path = filepath.Join(t.TempDir(), "saved.pem")
		crlf := strings.ReplaceAll(string(original), "\n", "\r\n")
		utf16 := "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00"
		for _, text := range []string{"\ufeff" + crlf, crlf + "\ufeff" + crlf, utf16, crlf} {
			if err := os.WriteFile(*path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := files.Server()
			if (err == nil) != (text == crlf) || err != nil && !strings.Contains(err.Error(), *path+" has a byte order mark") {
				t.Errorf("%.30q: %v", text, err)
			}
		}
	}
}

// shake runs one handshake and lets the client read a byte, for in TLS 1.3 a
// client learns only then that the server refused its certificate.
func shake(t *testing.T, server, client tlsconfig.Files) error {
	t.Helper()
	sc, err := server.Server()
	if err != nil {
		t.Fatal(err)
	}
	cc, err := client.Client()
	if err != nil {
		t.Fatal(err)
	}
	near, far := connect(t)
	served := make(chan error, 1)
	go func() {
		defer far.Close()
		conn, _, err := sc.ServerHandshake(far)
		if err == nil {
			_, err = conn.Write([]byte{1})
		}
		served <- err
	}()
	conn, _, err := cc.ClientHandshake(context.Background(), "localhost", near)
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	near.Close()
	if serr := <-served; err == nil {
		err = serr
	}
	return err
}

// connect returns the two ends of a connection that fails rather than hangs.
func connect(t *testing.T) (near, far net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []net.Conn{near, far} {
		if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	return near, far
}

type authority struct{ files tlsconfig.Files }

// newAuthority makes an authority and one certificate of it for localhost.
func newAuthority(t *testing.T) authority {
	t.Helper()
	caKey, key := newKey(t), newKey(t)
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"},
		NotBefore: ca.NotBefore, NotAfter: ca.NotAfter,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	dir := t.TempDir()
	files := tlsconfig.Files{
		Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem"),
	}
	keyDER, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	writePEM(t, files.CA, "CERTIFICATE", sign(t, ca, ca, caKey, caKey))
	writePEM(t, files.Cert, "CERTIFICATE", sign(t, leaf, ca, key, caKey))
	writePEM(t, files.Key, "EC PRIVATE KEY", keyDER)
	return authority{files}
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func sign(t *testing.T, cert, parent *x509.Certificate, key, signer *ecdsa.PrivateKey) []byte {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, cert, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func writePEM(t *testing.T, path, kind string, der []byte) {
	t.Helper()
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
}
