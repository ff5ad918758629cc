package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hedge"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// askRouter tries a call on one router after another, until a router answers. That router's response includes what it
// has gathered from the other routers. askRouter prints a warning for each router whose data is missing.
func askRouter[Resp any](cmd *cobra.Command, e *env,
	call func(context.Context, loadpb.LoadClient) (Resp, error),
) (response Resp, err error) {
	user, err := e.Credentials()
	if err != nil {
		return response, err
	}
	credentials, err := e.TLS.Client()
	if err != nil {
		return response, err
	}
	_, routers, err := e.FindRouters(cmd.Context())
	if err != nil {
		return response, err
	}
	options := append(callstream.DialOptions(credentials), dial.Authorization(user.User, user.Secret, ""), e.Dial.Option())
	try := func(addr string) error {
		conn, err := hedge.New("dns:///"+addr, options...)
		if err != nil {
			return err
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), e.Timeout)
		defer cancel()
		response, err = call(ctx, loadpb.NewLoadClient(conn))
		return err
	}
	var causes []string
	for _, addr := range routers {
		err := try(addr)
		if err == nil {
			warnOfMissing(cmd, response)
			return response, nil
		}
		if final := finalRouterError(err); final != nil {
			return response, final
		}
		causes = append(causes, fmt.Sprintf("router %s: %s", addr, routerCause(err)))
	}
	return response, exit.Unreachable(fmt.Errorf("no router answered:\n%s", strings.Join(causes, "\n")))
}

func warnOfMissing(cmd *cobra.Command, response any) {
	if merged, ok := response.(interface{ GetCoverage() *loadpb.Coverage }); ok {
		for _, m := range merged.GetCoverage().GetMissing() {
			warnf(cmd, "router %s is not included: %s", m.Addr, m.Why)
		}
	}
}

// finalRouterError looks at the error from one router, and returns nil if another router is worth trying. Otherwise
// it returns the error to show to the user. Invalid arguments and denied access are final, because every router would
// refuse them.
func finalRouterError(err error) error {
	switch d := kvpb.DetailOf(err); d.GetReason() {
	case kvpb.Reason_REASON_INVALID_ARGUMENT:
		return exit.Misuse(errors.New(d.Message))
	case kvpb.Reason_REASON_UNAUTHENTICATED, kvpb.Reason_REASON_PERMISSION_DENIED:
		return exit.Refusal(errors.New(d.Message))
	}
	return nil
}

func routerCause(err error) string {
	return dial.Explain(status.Convert(err).Message())
}

func checkLimit(limit uint32) error {
	if limit == 0 {
		return exit.Misuse(errors.New("--limit is 0: give a positive number"))
	}
	return nil
}

type missingRouterView struct {
	Addr string `json:"addr"`
	Why  string `json:"why"`
}

func viewMissing(c *loadpb.Coverage) []missingRouterView {
	return viewEach(c.GetMissing(), func(m *loadpb.MissingRouter) missingRouterView { return missingRouterView{m.Addr, m.Why} })
}
