package tlsconfig

import (
	"errors"
	"os"
	"sync/atomic"
	"time"
)

// reloader holds the last usable contents of the TLS files. Each handshake reads the files again to look for a
// change. That costs far less than the handshake itself, and works no matter how the files are replaced.
type reloader struct {
	files Files
	use   Use  // what a server's reloaded certificate must be valid for
	once  bool // a file is a pipe and cannot be read again

	current atomic.Pointer[contents]
	// reading is set while a handshake reads the files. Other handshakes skip the read, so a stalled disk delays only
	// one handshake.
	reading atomic.Bool
	report  atomic.Pointer[Report] // the latest check of the files, stored by Files.Open and Files.Watch
}

// reloader returns the shared reloader that Files.Open has created. If Open was not called, the files are read into a
// new reloader.
func (f Files) reloader() (*reloader, error) {
	if f.shared != nil {
		return f.shared, nil
	}
	if (f.Cert == "") != (f.Key == "") {
		return nil, errors.New("tls: --tls-cert and --tls-key go together: set both or neither")
	}
	c, err := f.load()
	if err != nil {
		return nil, err
	}
	r := &reloader{files: f}
	r.current.Store(c)
	for _, path := range []string{f.Cert, f.Key, f.CA} {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			r.once = true
		}
	}
	return r, nil
}

// latest returns the contents of the TLS files for a handshake. It reloads the files unless another handshake is
// doing so.
func (r *reloader) latest() *contents {
	if r.reading.CompareAndSwap(false, true) {
		_ = r.reload() // Watch reports the error
		r.reading.Store(false)
	}
	return r.current.Load()
}

// reload loads the files if they have changed. After an error the previous contents stay in use. A brief error is
// normal, because the files are replaced one at a time.
func (r *reloader) reload() error {
	if r.once {
		return nil
	}
	old := r.current.Load()
	t, err := r.files.read()
	if err != nil || t == old.texts {
		return err
	}
	c, err := r.files.parse(t)
	if err != nil {
		return err
	}
	if r.use.Server {
		now := time.Now()
		if err := r.files.check(c, r.use, now).worseThan(r.files.check(old, r.use, now)); err != nil {
			return err
		}
	}
	r.current.CompareAndSwap(old, c)
	return nil
}
