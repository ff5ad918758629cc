package telemetry

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/diagpb"
)

func TestWithoutTLSTheMainPortServesNoProfile(t *testing.T) {
	pages := newPages(Options{}.withDefaults(), "")
	for number, name := range diagpb.Page_name {
		req, want := &diagpb.GetPageRequest{Page: diagpb.Page(number), Seconds: 1}, codes.OK
		if strings.Contains(req.Path(), "pprof") {
			want = codes.PermissionDenied
		} else if number == 0 {
			want = codes.InvalidArgument
		}
		if _, err := pages.GetPage(t.Context(), req); status.Code(err) != want {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
}

func TestPagesAreBounded(t *testing.T) {
	entered := make(chan struct{})
	hang := func() error {
		entered <- struct{}{}
		<-t.Context().Done()
		return nil
	}
	pages := newPages(Options{Ready: hang, Reach: Reach{PublicFlags: strings.Repeat(" ", diagpb.MaxPageBytes)}}.withDefaults(), "")
	for range maxPageReads {
		go pages.Read(t.Context(), &diagpb.GetPageRequest{Page: diagpb.Page_PAGE_READINESS})
		<-entered
	}
	for page, want := range map[diagpb.Page]codes.Code{
		diagpb.Page_PAGE_READINESS:         codes.ResourceExhausted,
		diagpb.Page_PAGE_GOROUTINE_PROFILE: codes.OK,
		diagpb.Page_PAGE_FLAGS:             codes.OutOfRange,
		diagpb.Page_PAGE_CPU_PROFILE:       codes.InvalidArgument,
	} {
		if _, err := pages.Read(t.Context(), &diagpb.GetPageRequest{Page: page, Seconds: diagpb.MaxProfileSeconds + 1}); status.Code(err) != want {
			t.Errorf("%v: %v, want %v", page, err, want)
		}
	}
}
