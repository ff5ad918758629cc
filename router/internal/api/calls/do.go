package calls

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Do answers one request of an admitted call, as [Runner.Await] does.
type Do func(context.Context, *kvpb.Request) (*kvpb.Response, error)
