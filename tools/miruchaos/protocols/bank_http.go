package protocols

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/miruvor/miruvor/proto/kvpb"
)

type httpOperation struct {
	Op    string `json:"op"`
	Key   string `json:"key"`
	Delta int64  `json:"delta,omitempty"`
}

// teller returns the bank workload's HTTP client. The client reads balances in a transaction. To test two APIs, it
// transfers even amounts with an atomic batch, and odd amounts with a transaction.
func (d httpClient) teller() Teller {
	return Teller{Name: "HTTP", Read: d.readBalances, Transfer: d.transfer}
}

func (d httpClient) readBalances(ctx context.Context, keys []string) ([]int64, error) {
	var gets []httpOperation
	for _, key := range keys {
		gets = append(gets, httpOperation{Op: "get", Key: key})
	}
	result, err := d.post(ctx, "/v1/txn", map[string]any{"then": gets})
	if err != nil {
		return nil, err
	}
	return balancesOf(keys, result.Answers, func(a responseBody) string { return a.Value })
}

func (d httpClient) transfer(ctx context.Context, t Transfer) error {
	writes := []httpOperation{{"increment", t.From, -t.Amount}, {"increment", t.To, t.Amount}, {"increment", t.Counter, 1}}
	path, body := "/v1/txn", map[string]any{"then": writes}
	if t.Amount%2 == 0 {
		path, body = "/v1/batch", map[string]any{"atomic": true, "operations": writes}
	}
	result, err := d.post(ctx, path, body)
	if err != nil {
		return err
	}
	return checkApplied(result.Applied != nil && *result.Applied)
}

func (d httpClient) post(ctx context.Context, path string, body any) (result responseBody, _ error) {
	text, err := json.Marshal(body)
	if err != nil {
		return result, refused{err}
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, d.base+path+"?timeout="+routerTimeout(ctx), bytes.NewReader(text))
	if err != nil {
		return result, refused{err}
	}
	answer, err := d.client.Do(r)
	if err != nil {
		return result, unsent(err)
	}
	defer answer.Body.Close()
	switch err := json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(&result); {
	case err != nil:
		return result, err
	case result.Error == nil:
		return result, nil
	case result.Error.Kind == kvpb.Kind_KIND_REFUSED.Word():
		return result, refused{result.Error}
	}
	return result, result.Error
}
