package rest

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// etag formats a key's version as an ETag. The ETag is strong, because no two values of a key ever have the same
// version.
func etag(version uint64) string { return strconv.Quote(strconv.FormatUint(version, 10)) }

func setVersion(w http.ResponseWriter, version uint64) {
	if version != 0 {
		w.Header().Set("ETag", etag(version))
		w.Header().Set("X-Miruvor-Version", strconv.FormatUint(version, 10))
	}
}

// conditionOf reads what must hold for a write to be applied:
//
//	If-None-Match: *     the key is absent
//	If-Match: *          the key is present
//	If-Match: "<etag>"   the key has that version
//
// It returns nil if the headers have no condition.
func conditionOf(h http.Header) (*kvpb.Condition, *kvpb.ErrorDetail) {
	match := h.Values("If-Match")
	noneMatch := h.Values("If-None-Match")
	for _, other := range []string{"If-Modified-Since", "If-Unmodified-Since", "If-Range"} {
		if h.Get(other) != "" {
			return nil, invalid("%s cannot guard a write: keys have versions, not dates; use If-Match or If-None-Match", other)
		}
	}
	switch {
	case len(match)+len(noneMatch) == 0:
		return nil, nil
	case len(match)+len(noneMatch) > 1:
		return nil, invalid("a write takes one condition: If-Match or If-None-Match, once")
	case len(noneMatch) == 1 && noneMatch[0] == "*":
		return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}, nil
	case len(noneMatch) == 1:
		return nil, invalid("If-None-Match of a write can only be *, which asks that the key is absent; it is %q", noneMatch[0])
	case match[0] == "*":
		return &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}, nil
	}
	version, err := strconv.ParseUint(unquote(match[0]), 10, 64)
	if err != nil {
		return nil, invalid("If-Match is %q: give one ETag as it came with the value, such as %s, or *", match[0], etag(281474976710657))
	}
	return &kvpb.Condition{Is: &kvpb.Condition_Version{Version: version}}, nil
}

// noCondition returns an error if a request has a conditional header, such as If-Match. It is for writes that do not
// support these headers, and would otherwise silently ignore the condition.
func noCondition(h http.Header, remedy string) *kvpb.ErrorDetail {
	for _, name := range []string{"If-Match", "If-None-Match", "If-Unmodified-Since"} {
		if len(h[name]) > 0 {
			return invalid("this route takes no condition in %s: %s", name, remedy)
		}
	}
	return nil
}

// unquote removes the quotes around an ETag, if it has any. Users may leave them out, because they are hard to type
// in a shell.
func unquote(tag string) string {
	inner, opened := strings.CutPrefix(tag, `"`)
	inner, closed := strings.CutSuffix(inner, `"`)
	if opened && closed {
		return inner
	}
	return tag
}
