package target

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Cleaner is a [KV] that can find and delete keys. It deletes them by name, because a range deletion needs the role
// admin, and would also take keys that the caller has not seen.
type Cleaner interface {
	KV
	// Keys returns a page of the keys under a prefix. The cursor is empty for the first page. The result "next" is the
	// cursor of the following page, or empty after the last.
	Keys(ctx context.Context, prefix, cursor string) (keys []string, next string, err error)
	// Delete deletes the keys of one page. It also counts those that it has deleted in spite of an error.
	Delete(ctx context.Context, keys []string) (deleted int, err error)
}

var _ = []Cleaner{stream{}, unary{}, httpKV{}, redisKV{}, etcd{}}

// keysPerPage fits into one batch of Miruvor, which takes 1,024 writes.
const keysPerPage = 1000

// behind returns the cursor that follows a page of keys in key order.
func behind(keys []string) string {
	if len(keys) < keysPerPage {
		return ""
	}
	return keys[len(keys)-1] + "\x00"
}

func (s stream) Keys(ctx context.Context, prefix, cursor string) (keys []string, next string, _ error) {
	page := client.Range{Start: []byte(max(prefix, cursor)), End: prefixEnd(prefix), Limit: keysPerPage, KeysOnly: true, Loose: true}
	for record, err := range s.client.Scan(ctx, page) {
		if err != nil {
			return nil, "", err
		}
		keys = append(keys, string(record.Key))
	}
	return keys, behind(keys), nil
}

func (s stream) Delete(ctx context.Context, keys []string) (deleted int, err error) {
	var ops []client.Op
	for _, key := range keys {
		ops = append(ops, client.DeleteOp([]byte(key)))
	}
	outcomes, err := s.client.BatchWrite(ctx, ops...)
	for _, o := range outcomes {
		if o.Err != nil {
			err = o.Err
		} else {
			deleted++
		}
	}
	return deleted, err
}

func (u unary) Keys(ctx context.Context, prefix, cursor string) (keys []string, next string, err error) {
	request := &kvpb.ScanRequest{Start: []byte(max(prefix, cursor)), End: prefixEnd(prefix), Limit: keysPerPage, KeysOnly: true, WithTypes: true, Loose: true}
	answers, err := u.kv.Scan(ctx, request)
	for err == nil {
		var page *kvpb.ScanResponse
		page, err = answers.Recv()
		for _, record := range page.GetRecords() {
			keys = append(keys, string(record.Key))
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return keys, behind(keys), err
}

func (u unary) Delete(ctx context.Context, keys []string) (deleted int, err error) {
	batch := &kvpb.BatchWriteRequest{}
	for _, key := range keys {
		batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte(key)}}})
	}
	done, err := u.kv.BatchWrite(ctx, batch)
	for _, answer := range done.GetAnswers() {
		if failed := answer.GetError(); failed != nil {
			err = kvpb.Error(failed)
		} else {
			deleted++
		}
	}
	return deleted, err
}

// Keys returns a key that is not UTF-8 as an empty string. miruload writes no such keys.
func (h httpKV) Keys(ctx context.Context, prefix, cursor string) (keys []string, next string, _ error) {
	query := url.Values{"prefix": {prefix}, "limit": {strconv.Itoa(keysPerPage)}, "keys_only": {"true"}}
	if cursor != "" {
		query.Set("page_token", cursor)
	}
	page, err := h.askJSON(ctx, http.MethodGet, h.scanURL+"?"+query.Encode(), nil)
	for _, record := range page.Records {
		keys = append(keys, record.Key)
	}
	return keys, page.Next, err
}

func (h httpKV) Delete(ctx context.Context, keys []string) (deleted int, err error) {
	var operations []map[string]string
	for _, key := range keys {
		operations = append(operations, map[string]string{"op": "delete", "key": key})
	}
	body, err := json.Marshal(map[string]any{"operations": operations})
	if err != nil {
		return 0, err
	}
	done, err := h.askJSON(ctx, http.MethodPost, h.batchURL, body)
	for _, answer := range done.Answers {
		if answer.Error == nil {
			deleted++
		}
	}
	return deleted, err
}

// httpAnswer is the response to a scan or a batch.
type httpAnswer struct {
	httpOutcome
	Records []struct {
		Key string `json:"key"`
	} `json:"records"`
	Next    string        `json:"next_page_token"`
	Answers []httpOutcome `json:"answers"`
}

type httpOutcome struct {
	Error json.RawMessage `json:"error"`
}

// askJSON sends a scan or a batch. Both can report an error in a response of status 200.
func (h httpKV) askJSON(ctx context.Context, method, where string, body []byte) (said httpAnswer, _ error) {
	answer, err := h.ask(ctx, method, where, body)
	if err != nil {
		return said, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return said, failed(answer)
	}
	if err := json.NewDecoder(answer.Body).Decode(&said); err != nil {
		return said, err
	}
	for _, outcome := range append(said.Answers, said.httpOutcome) {
		if outcome.Error != nil {
			return said, httpFailure{answer.StatusCode, []byte(`{"error":` + string(outcome.Error) + "}")}
		}
	}
	return said, nil
}

// escapeGlob makes a pattern of Redis that matches only the given text.
var escapeGlob = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "]", `\]`).Replace

func (r redisKV) Keys(ctx context.Context, prefix, cursor string) (keys []string, next string, err error) {
	var at uint64
	if cursor != "" {
		if at, err = strconv.ParseUint(cursor, 10, 64); err != nil {
			return nil, "", err
		}
	}
	if keys, at, err = r.client.Scan(ctx, at, escapeGlob(prefix)+"*", keysPerPage).Result(); at != 0 {
		next = strconv.FormatUint(at, 10)
	}
	return keys, next, err
}

// Delete sends a command for each key, because one DEL of them all would be a transaction over all shards.
func (r redisKV) Delete(ctx context.Context, keys []string) (deleted int, err error) {
	pipe := r.client.Pipeline()
	for _, key := range keys {
		pipe.Del(ctx, key)
	}
	commands, err := pipe.Exec(ctx)
	for _, c := range commands {
		deleted += int(c.(*redis.IntCmd).Val())
	}
	return deleted, err
}

func (e etcd) Keys(ctx context.Context, prefix, cursor string) (keys []string, next string, _ error) {
	page, err := e.client.Get(ctx, max(prefix, cursor), clientv3.WithRange(string(prefixEnd(prefix))), clientv3.WithLimit(keysPerPage), clientv3.WithKeysOnly())
	if err != nil {
		return nil, "", err
	}
	for _, record := range page.Kvs {
		keys = append(keys, string(record.Key))
	}
	return keys, behind(keys), nil
}

func (e etcd) Delete(ctx context.Context, keys []string) (deleted int, err error) {
	for batch := range slices.Chunk(keys, etcdBatch) {
		var deletes []clientv3.Op
		for _, key := range batch {
			deletes = append(deletes, clientv3.OpDelete(key))
		}
		if _, err := e.client.Txn(ctx).Then(deletes...).Commit(); err != nil {
			return deleted, err
		}
		deleted += len(batch)
	}
	return deleted, nil
}
