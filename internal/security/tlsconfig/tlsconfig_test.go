package tlsconfig_test

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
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
	ours := tlstest.NewAuthority(t).Node(t)
	if err := shake(t, ours, ours); err != nil {
		t.Errorf("one authority: %v", err)
	}
}

func TestServerWithACARequiresAClientCertificate(t *testing.T) {
	ours := tlstest.NewAuthority(t).Node(t)
	nameless := tlsconfig.Files{CA: ours.CA}
	if err := shake(t, ours, nameless); err == nil {
		t.Error("a client without a certificate was let in")
	}
	open := ours
	open.CA = ""
	if err := shake(t, open, nameless); err != nil {
		t.Errorf("a server without an authority refused a client without a certificate: %v", err)
	}
}

func TestUntrustedCAIsRefused(t *testing.T) {
	ours, foreign := tlstest.NewAuthority(t).Node(t), tlstest.NewAuthority(t).Node(t)
	if err := shake(t, ours, foreign); err == nil {
		t.Error("hands were shaken across authorities")
	}
}

func TestErrorsNameTheFlagOrTheFile(t *testing.T) {
	ours := tlstest.NewAuthority(t).Node(t)
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		files tlsconfig.Files
		want  string
	}{
		{tlsconfig.Files{CA: ours.CA}, "--tls-cert"},
		{tlsconfig.Files{Cert: ours.Cert}, "go together"},
		{tlsconfig.Files{Cert: "/nowhere/cert", Key: ours.Key}, "/nowhere/cert"},
		{tlsconfig.Files{Cert: ours.Cert, Key: ours.Key, CA: text}, text},
	} {
		_, err := c.files.Server()
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: error %v does not say %q", c.files, err, c.want)
		}
	}
}

func TestFilesSavedOnWindowsLoadOrNameTheCause(t *testing.T) {
	files := tlstest.NewAuthority(t).Node(t)
	for _, path := range []*string{&files.CA, &files.Cert, &files.Key} {
		original, err := os.ReadFile(*path)
		if err != nil {
			t.Fatal(err)
		}
		*path = filepath.Join(t.TempDir(), "saved.pem")
		crlf := strings.ReplaceAll(string(original), "\n", "\r\n")
		utf16 := "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00"
		for _, text := range []string{"\ufeff" + crlf, utf16, crlf} {
			if err := os.WriteFile(*path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := files.Server()
			if (err == nil) != (text == crlf) || (err != nil && !strings.Contains(err.Error(), *path+" has a byte order mark")) {
				t.Errorf("%.30q: %v", text, err)
			}
		}
	}
}

func shake(t *testing.T, server, client tlsconfig.Files) error {
	t.Helper()
	_, err := handshake(t, must(server.Server()), must(client.Client()))
	return err
}

// handshake returns the server's state. It lets the client read a byte, for in TLS 1.3 a
// client learns only then that the server refused its certificate.
func handshake(t *testing.T, sc, cc credentials.TransportCredentials) (state tls.ConnectionState, err error) {
	t.Helper()
	near, far := connect(t)
	served := make(chan error, 1)
	go func() {
		defer far.Close()
		conn, info, err := sc.ServerHandshake(far)
		if err == nil {
			state = info.(credentials.TLSInfo).State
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
	return state, err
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
		if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	return near, far
}
