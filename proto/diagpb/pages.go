package diagpb

import "fmt"

const (
	// MaxPageBytes bounds a diagnostic page, such as the metrics or a profile, so that it fits into a gRPC message of
	// the default size.
	MaxPageBytes = 4<<20 - 1<<10
	// MaxProfileSeconds bounds the length of a CPU profile.
	MaxProfileSeconds = 30
)

// IsProfile reports whether a diagnostic page is a runtime profile, which only authenticated callers may read. Pages
// that this release does not know count as profiles.
func (p Page) IsProfile() bool { return p >= Page_PAGE_GOROUTINE_PROFILE }

// Path returns the URL path of the requested diagnostic page on the metrics port, or "" if the request is invalid.
func (r *GetPageRequest) Path() string {
	switch r.Page {
	case Page_PAGE_VERSION:
		return "/version"
	case Page_PAGE_READINESS:
		return "/readyz"
	case Page_PAGE_FLAGS:
		return "/flags"
	case Page_PAGE_METRICS:
		return "/metrics"
	case Page_PAGE_GOROUTINE_PROFILE:
		// Do not add debug=2 to this URL. The profile would then show function arguments, which can contain parts of
		// users' keys.
		return "/debug/pprof/goroutine"
	case Page_PAGE_HEAP_PROFILE:
		return "/debug/pprof/heap"
	case Page_PAGE_CPU_PROFILE:
		if r.Seconds < 1 || r.Seconds > MaxProfileSeconds {
			return ""
		}
		return fmt.Sprintf("/debug/pprof/profile?seconds=%d", r.Seconds)
	default:
		return ""
	}
}
