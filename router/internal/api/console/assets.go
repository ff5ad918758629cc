package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/router/internal/api/rest"
)

//go:embed static
var static embed.FS

// contentPolicy is the console's Content-Security-Policy. The page may load files only from this router, and may not
// use eval or innerHTML. The browser may not submit forms either. Otherwise, if the page's script failed, the login
// form could put the password into a URL.
//
// The policy alone would let the page load a stored value as a script, because this router serves those values too.
// The HTTP API prevents that with its Content-Type and nosniff headers.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// isolate sets the security headers that stop other web sites from embedding the response, or accessing it from their
// scripts.
func isolate(h http.Header) {
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
}

// mediaTypes lists the media types of the web console's files. The standard package mime is not used, because its
// results depend on the machine.
var mediaTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".txt":  "text/plain; charset=utf-8",
	".svg":  "image/svg+xml",
}

// assets holds the web console's static files, by name. Each file is compressed when it is first requested.
type assets map[string]func() asset

type asset struct {
	content compressible
	etag    string
}

func newAssets() assets {
	all := assets{}
	files, _ := static.ReadDir("static") // cannot fail: the directory is embedded at build time
	for _, file := range files {
		all[file.Name()] = sync.OnceValue(func() asset {
			content, _ := static.ReadFile("static/" + file.Name())
			return asset{compress(content), fmt.Sprintf(`W/"%.12x"`, sha256.Sum256(content))}
		})
	}
	return all
}

// ServeHTTP serves the web console's static files. Browsers must check with the router before they use a cached file.
// So they get the new files as soon as the router is upgraded.
func (a assets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(strings.TrimPrefix(r.URL.Path, rest.ConsolePath), "index.html")
	if a[name] == nil {
		http.NotFound(w, r)
		return
	}
	file := a[name]()
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Etag", file.etag)
	w.Header().Set("Vary", "Accept-Encoding")
	if r.Header.Get("If-None-Match") == file.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	body, encoding := file.content.negotiate(r)
	w.Header().Set("Content-Type", mediaTypes[path.Ext(name)])
	if encoding != "" {
		w.Header().Set("Content-Encoding", encoding)
	}
	_, _ = w.Write(body) // an error only means that the client has gone
}

// compressible holds a response body both plain and gzipped, so that a body that is sent many times is compressed
// only once.
type compressible struct{ plain, gzipped []byte }

func compress(plain []byte) compressible {
	var gzipped bytes.Buffer
	w := gzip.NewWriter(&gzipped)
	_, _ = w.Write(plain) // writing to memory cannot fail
	_ = w.Close()
	return compressible{plain, gzipped.Bytes()}
}

// negotiate returns the gzipped body if the client accepts that, and otherwise the plain body. It also returns the
// content encoding.
func (c compressible) negotiate(r *http.Request) (body []byte, encoding string) {
	for accepted := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(accepted) == "gzip" {
			return c.gzipped, "gzip"
		}
	}
	return c.plain, ""
}
