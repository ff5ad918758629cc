package rest

import (
	"bytes"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"hash"
	"mime"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// content reads the body of a request, and verifies it against any checksum headers. It refuses a compressed or
// multipart body, and a partial upload. If the last result is false, an error response has already been sent.
func (h *handler) content(w http.ResponseWriter, r *http.Request, limit int64, what string) (body []byte, release func(), ok bool) {
	if d := checkEncoding(w, r.Header); d != nil {
		refuseAs(w, http.StatusUnsupportedMediaType, d)
		return nil, nil, false
	}
	if parts := r.Header["Content-Range"]; len(parts) > 0 {
		// Refuse a partial upload, such as a resumed one. The part would otherwise be stored as if it were the whole
		// value.
		refuse(w, invalid("a %s is written as a whole, and Content-Range says that this is a part of it: %q", what, parts[0]))
		return nil, nil, false
	}
	body, release, d := h.body(w, r, limit, what)
	if what == "value" && d.GetReason() == kvpb.Reason_REASON_TOO_LARGE {
		d.Message += write.ValueLimitAdvice
	}
	if d != nil {
		refuse(w, d)
		return nil, nil, false
	}
	for _, fields := range []http.Header{r.Header, r.Trailer} {
		if d := checkDigests(fields, body); d != nil {
			release()
			refuse(w, d)
			return nil, nil, false
		}
	}
	return body, release, true
}

// checkEncoding refuses a body that is compressed, multipart or otherwise encoded. Headers are not stored with a
// value, so a later reader would not know how to decode it.
func checkEncoding(w http.ResponseWriter, h http.Header) *kvpb.ErrorDetail {
	for _, coding := range listItems(h["Content-Encoding"]) {
		if !oneOf(coding, "identity") {
			w.Header().Set("Accept-Encoding", "identity")
			return invalid("Content-Encoding %q is not supported: send the body uncompressed; to store compressed bytes as a value, omit the header", coding)
		}
	}
	for _, coding := range listItems(h["Content-Transfer-Encoding"]) {
		if !oneOf(coding, "binary", "8bit", "7bit") {
			return invalid("Content-Transfer-Encoding %q is not supported: send the bytes themselves", coding)
		}
	}
	for _, mediaType := range h["Content-Type"] {
		if kind, _, _ := strings.Cut(mediaType, "/"); oneOf(kind, "multipart") {
			return invalid("a multipart Content-Type is not supported: send the data alone as the body, as curl --data-binary @FILE does")
		}
	}
	return nil
}

// checkCharset refuses JSON that is declared in another charset than UTF-8. A body of pure ASCII is accepted with any
// charset, because some libraries declare ISO-8859-1 by default.
func checkCharset(h http.Header, body []byte) *kvpb.ErrorDetail {
	_, params, _ := mime.ParseMediaType(h.Get("Content-Type")) // a malformed header declares no charset
	charset := params["charset"]
	if oneOf(charset, "", "utf-8", "utf8") || !bytes.ContainsFunc(body, func(r rune) bool { return r == 0 || r > unicode.MaxASCII }) {
		return nil
	}
	return invalid("Content-Type has the charset %q: send JSON in UTF-8", charset)
}

var digestAlgorithms = map[string]func() hash.Hash{"md5": md5.New, "sha": sha1.New, "sha-256": sha256.New, "sha-512": sha512.New}

// checkDigests verifies a body against the checksums in its headers, such as Content-Digest (RFC 1864, RFC 3230 and
// RFC 9530). Unknown algorithms are skipped, but each checksum header must use at least one known algorithm.
func checkDigests(h http.Header, body []byte) *kvpb.ErrorDetail {
	for _, name := range []string{"Content-Md5", "Digest", "Content-Digest", "Repr-Digest"} {
		items := listItems(h[name])
		if len(items) == 0 {
			continue
		}
		// Cache the body's digest by algorithm, so that a header that repeats an algorithm causes no extra hashing.
		sums := map[string]string{}
		for _, item := range items {
			if name == "Content-Md5" {
				item = "md5=" + item
			}
			item, _, _ = strings.Cut(item, ";") // drop the item's parameters
			algorithm, given, _ := strings.Cut(item, "=")
			algorithm = strings.ToLower(algorithm)
			if digestAlgorithms[algorithm] == nil {
				continue
			}
			if sums[algorithm] == "" {
				sum := digestAlgorithms[algorithm]()
				sum.Write(body)
				sums[algorithm] = base64.StdEncoding.EncodeToString(sum.Sum(nil))
			}
			if strings.Trim(given, ":=") != strings.TrimRight(sums[algorithm], "=") {
				return invalid("%s does not match the body, whose %s in base64 is %s: check the header and send it again", name, algorithm, sums[algorithm])
			}
		}
		if len(sums) == 0 {
			return invalid("%s names no supported algorithm: use sha-256, sha-512, sha or md5", name)
		}
	}
	return nil
}

// listItems splits each value of an HTTP header at its commas, and returns all non-empty items.
func listItems(values []string) (items []string) {
	for _, value := range values {
		for item := range strings.SplitSeq(value, ",") {
			item = strings.TrimSpace(item)
			if item != "" {
				items = append(items, item)
			}
		}
	}
	return items
}

func oneOf(s string, known ...string) bool {
	return slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(s, k) })
}
