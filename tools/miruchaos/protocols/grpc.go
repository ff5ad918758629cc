package protocols

import (
	"context"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/history"
)

const grpcName = "grpc"

// grpcClient sends the workload's calls through the project's Go client. That client can retry writes safely, because
// the cluster recognizes its retries.
type grpcClient struct{ kv *client.Client }

func openGRPC(ctx context.Context, addr string) (Client, error) {
	kv, err := client.Open(ctx, addr, client.Options{})
	if err != nil {
		return nil, err
	}
	return grpcClient{kv}, nil
}

func (d grpcClient) Name() string          { return grpcName }
func (d grpcClient) Can(history.Call) bool { return true }
func (d grpcClient) Close() error          { return d.kv.Close() }

func (d grpcClient) Ask(ctx context.Context, in history.Input) (history.Output, error) {
	out, err := d.ask(ctx, in)
	return out, markRefused(err)
}

func (d grpcClient) ask(ctx context.Context, in history.Input) (history.Output, error) {
	key := []byte(in.Key)
	switch in.Call {
	case history.Read:
		record, found, err := d.kv.Get(ctx, key)
		if err != nil || !found {
			return history.Output{}, err
		}
		return shown(record.Value, record.Version)
	case history.Increment:
		sum, err := d.kv.Increment(ctx, key, in.Value)
		return history.Output{Held: true, Value: sum}, err
	case history.Delete:
		w, err := d.kv.Delete(ctx, key)
		return history.Output{Held: w.Existed}, err
	case history.Take:
		w, err := d.kv.Delete(ctx, key, client.ReturnPrevious())
		return wasThere(w, err)
	case history.Exchange:
		w, err := d.kv.Put(ctx, key, number(in.Value), client.ReturnPrevious())
		return wasThere(w, err)
	case history.Put, history.Create, history.Replace, history.Swap: // handled after the switch
	}
	w, err := d.kv.Put(ctx, key, number(in.Value), condition(in)...)
	out := history.Output{Held: w.Applied, Version: w.Version}
	if !w.Applied && w.Previous != nil {
		out.Version = w.Previous.Version
	}
	return out, err
}

// condition returns the options that express the condition of a put.
func condition(in history.Input) []client.WriteOption {
	switch in.Call {
	case history.Create:
		return []client.WriteOption{client.IfAbsent()}
	case history.Replace:
		return []client.WriteOption{client.IfPresent()}
	case history.Swap:
		if in.Version != 0 {
			return []client.WriteOption{client.IfVersion(in.Version)}
		}
		return []client.WriteOption{client.IfValue(number(in.From))}
	default:
		return nil
	}
}

// wasThere converts the result of a write to an Output with the key's previous value and its new version.
func wasThere(w client.Write, err error) (history.Output, error) {
	if err != nil || w.Previous == nil {
		return history.Output{Version: w.Version}, err
	}
	return shown(w.Previous.Value, w.Version)
}
