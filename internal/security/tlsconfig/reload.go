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
	use   Use // use holds the requirements for a reloaded certificate, such as the host names that it must cover.
	// once disables reloading. It is set if a TLS file is not a regular file, since a pipe can be read only once.
	once bool

	current atomic.Pointer[contents]
	// reading is set while a handshake reads the files. Other handshakes skip the read, so a stalled disk delays only
	// one handshake.
	reading atomic.Bool
	report  atomic.Pointer[Report] // the latest check of the files, stored by Files.Open and Files.Watch
}

// reloader returns the object that holds the current contents of the TLS files. If f came from Files.Open, that
// object already exists. Otherwise the files are read now.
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
		_ = r.reload() // Ignore the error. If it persists, the periodic reload in Files.Watch logs it.
		r.reading.Store(false)
	}
	return r.current.Load()
}

// reload loads the TLS files if they have changed. After an error, the previous contents stay in use. A brief error
// is normal during a renewal, for example when the certificate is already new but the key is still old.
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
