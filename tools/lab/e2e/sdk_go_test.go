package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

// goDriver runs the calls of the cases with the Go client, as driver.py and driver.ts do with theirs.
type goDriver struct {
	ctx       context.Context
	kv        *client.Client
	claim     *coord.Claim
	next      func() (string, error, bool)
	stopItems func()
	token     []byte

	named  map[string]any    // transactions, snapshots, and the results of calls with "as"
	listed client.Comparison // that the result of the last list is unchanged
}

func (d *goDriver) call(s sdkStep) sdkResult {
	ctx, cancel := context.WithTimeout(d.ctx, cmp.Or(time.Duration(s.TimeoutMs)*time.Millisecond, stepTimeout))
	defer cancel()
	result, err := d.run(ctx, s)
	if err != nil {
		result = failureResult(err)
	}
	if s.As != "" {
		d.named[s.As] = result
		return nil
	}
	return result
}

func failureResult(err error) sdkResult {
	var failed *client.Error
	if !errors.As(err, &failed) {
		return sdkResult{"error": "other", "message": err.Error()}
	}
	return sdkResult{
		"error": failed.Kind.Word() + " " + kvpb.RowOf(failed.Reason).Name(), "message": failed.Message,
		"conflict": errors.Is(err, client.ErrConflict), "unmet": errors.Is(err, client.ErrConditionFailed),
	}
}

func (d *goDriver) run(ctx context.Context, s sdkStep) (sdkResult, error) {
	switch in := d.named[s.In].(type) {
	case *client.Tx:
		return d.runInTx(in, s)
	case goSnapshot:
		return d.runInSnapshot(ctx, in, s)
	}
	switch s.Call {
	case "begin":
		d.named[s.In] = d.kv.Begin(d.ctx)
		return nil, nil
	case "snapshot":
		return nil, d.snapshot(ctx, s)
	case "list":
		return d.list(d.kv.Scan(ctx, s.keyRange()), s)
	case "count":
		size, err := d.kv.Count(ctx, s.keyRange())
		return sdkResult{"size": size}, err
	case "transact":
		return d.transact(ctx, s)
	case "move":
		return nil, d.move(ctx, s)
	case "seats":
		return d.seats(ctx, s)
	case "tallies":
		return d.tallies(ctx, s)
	case "result":
		return d.named[s.Of].(sdkResult), nil
	case "connect":
		return nil, d.connect(ctx, s)
	case "get":
		record, found, err := d.kv.Get(ctx, []byte(s.Key))
		return recordResult(record, found), err
	case "put":
		w, err := d.kv.Put(ctx, []byte(s.Key), s.value(), s.options()...)
		return writeResult(w), err
	case "delete":
		w, err := d.kv.Delete(ctx, []byte(s.Key), s.options()...)
		return writeResult(w), err
	case "expire":
		w, err := d.kv.Expire(ctx, []byte(s.Key), s.options()...)
		return writeResult(w), err
	case "increment":
		sum, err := d.kv.Increment(ctx, []byte(s.Key), s.delta())
		return sdkResult{"sum": fmt.Sprint(sum)}, err
	case "batch_get":
		return d.batchGet(ctx, s)
	case "batch_write":
		outcomes, err := d.kv.BatchWrite(ctx, goOps(s.Ops)...)
		var results []sdkResult
		for _, o := range outcomes {
			results = append(results, outcomeResult(o.Write, o.Err))
		}
		if errors.Is(err, client.ErrPartial) {
			err = nil
		}
		return sdkResult{"outcomes": results}, err
	case "txn":
		return d.txn(ctx, s)
	case "transfers":
		return d.transfers(ctx, s)
	case "load":
		return nil, d.load(ctx, s)
	case "get_collection":
		return d.getCollection(ctx, s)
	case "scan", "watch", "observe", "dump":
		return nil, d.open(s, client.Watch{Key: []byte(s.Key), Prefix: []byte(s.Prefix)})
	case "next":
		return d.take(s)
	}
	return d.coordinate(ctx, s)
}

func (d *goDriver) connect(ctx context.Context, s sdkStep) error {
	d.close()
	d.named = map[string]any{}
	creds, err := client.TLSFiles(s.CA, s.Cert, s.CertKey)
	if err != nil {
		return err
	}
	options := client.Options{Credentials: creds, User: *s.User, Password: *s.Password, Token: s.Bearer, Timeout: stepTimeout}
	options.Namespace = s.Namespace
	if s.Database != nil {
		options.Database, options.PlainKeys = *s.Database, true
	}
	if s.TokenFile != "" {
		options.TokenSource = client.TokenFile(s.TokenFile)
	}
	d.kv, err = client.Open(ctx, s.Routers, options)
	return err
}

func (d *goDriver) close() {
	if d.stopItems != nil {
		d.stopItems()
	}
	if d.kv != nil {
		d.kv.Close()
	}
	if d.claim != nil {
		_ = d.claim.Release(d.ctx) // it only ends the renewals
	}
	*d = goDriver{ctx: d.ctx}
}

func (s sdkStep) value() []byte { return append([]byte(s.Value), make([]byte, s.Size)...) }

func (s sdkStep) delta() int64 {
	delta, _ := strconv.ParseInt(s.Delta, 10, 64)
	return delta
}

func (s sdkStep) options() (options []client.WriteOption) {
	if s.When != "" {
		options = append(options, goCondition(s.When))
	}
	if s.TTLMs != 0 {
		options = append(options, client.TTL(time.Duration(s.TTLMs)*time.Millisecond))
	}
	if s.KeepTTL {
		options = append(options, client.KeepTTL())
	}
	if s.Previous {
		options = append(options, client.ReturnPrevious())
	}
	return options
}

func goCondition(when string) client.WriteOption {
	kind, argument, _ := strings.Cut(when, " ")
	version, _ := strconv.ParseUint(argument, 10, 64)
	return map[string]client.WriteOption{
		"absent": client.IfAbsent(), "present": client.IfPresent(), "version": client.IfVersion(version), "value": client.IfValue([]byte(argument)),
	}[kind]
}

func goOps(steps []sdkStep) (ops []client.Op) {
	for _, s := range steps {
		key := []byte(s.Key)
		ops = append(ops, map[string]client.Op{
			"get": client.GetOp(key), "put": client.PutOp(key, s.value(), s.options()...),
			"delete": client.DeleteOp(key, s.options()...), "increment": client.IncrementOp(key, s.delta()),
		}[s.Call])
	}
	return ops
}

func recordResult(r client.Record, found bool) sdkResult {
	return sdkResult{
		"found": found, "value": string(r.Value[:min(len(r.Value), 100)]), "length": len(r.Value),
		"version": fmt.Sprint(r.Version), "expires": !r.Expiry.IsZero(), "checksum": fmt.Sprint(crc32.ChecksumIEEE(r.Value)),
	}
}

func writeResult(w client.Write) sdkResult {
	result := sdkResult{"applied": w.Applied, "version": fmt.Sprint(w.Version), "existed": w.Existed, "sum": fmt.Sprint(w.Sum)}
	if w.Previous != nil {
		result["previous"] = describeValue(*w.Previous)
		result["previous_key"] = string(w.Previous.Key)
	}
	return result
}

func outcomeResult(w client.Write, err error) sdkResult {
	if err != nil {
		return failureResult(err)
	}
	return writeResult(w)
}

func (d *goDriver) batchGet(ctx context.Context, s sdkStep) (sdkResult, error) {
	options := []client.ReadOption{client.WithTypes()}
	if s.OneMoment {
		options = append(options, client.OneMoment())
	}
	return valuesResult(d.kv.BatchGet(ctx, s.keys(), options...), nil)
}

func (s sdkStep) keys() (keys [][]byte) {
	for _, key := range s.Keys {
		keys = append(keys, []byte(key))
	}
	return keys
}

func valuesResult(answers []client.Answer, err error) (sdkResult, error) {
	values := make([]any, len(answers))
	for i, answer := range answers {
		if answer.Err != nil {
			return nil, answer.Err
		}
		if answer.Found {
			values[i] = describeValue(answer.Record)
		}
	}
	return sdkResult{"values": values}, err
}

func (d *goDriver) comparisons(s sdkStep) (all []client.Comparison) {
	for key, when := range s.Compare {
		all = append(all, client.Compare([]byte(key), goCondition(when)))
	}
	if s.Held {
		all = append(all, d.claim.Held())
	}
	if s.Unchanged {
		all = append(all, d.listed)
	}
	return all
}

func (d *goDriver) txn(ctx context.Context, s sdkStep) (sdkResult, error) {
	got, err := d.kv.Txn(ctx, client.Txn{If: d.comparisons(s), Then: goOps(s.Success), Else: goOps(s.Failure)})
	var results []sdkResult
	for _, o := range got.Outcomes {
		result := writeResult(o.Write)
		if o.Found {
			result = recordResult(o.Record, true)
		}
		results = append(results, result)
	}
	return sdkResult{"succeeded": got.Succeeded, "applied": got.Applied, "outcomes": results}, err
}

func (d *goDriver) transfers(ctx context.Context, s sdkStep) (sdkResult, error) {
	errEmpty := errors.New("the account is empty")
	transfer := func(tx *client.Tx) error {
		for i, delta := range []int{1, -1} {
			key := []byte(s.Keys[1-i])
			record, _, _ := tx.Get(key) // Transact reports the error
			balance, _ := strconv.Atoi(string(record.Value))
			if balance+delta < 0 {
				return errEmpty
			}
			tx.Put(key, fmt.Append(nil, balance+delta))
		}
		return nil
	}
	var done atomic.Int64
	var group sync.WaitGroup
	errs := make([]error, s.Count)
	for i := range errs {
		group.Go(func() {
			if err := d.kv.Transact(ctx, transfer); err == nil {
				done.Add(1)
			} else if !errors.Is(err, errEmpty) {
				errs[i] = err
			}
		})
	}
	group.Wait()
	return sdkResult{"done": done.Load()}, errors.Join(errs...)
}

// open begins a scan or a watch, whose items next takes.
func (d *goDriver) open(s sdkStep, watch client.Watch) (err error) {
	if d.stopItems != nil {
		d.stopItems()
	}
	ctx, cancel := context.WithTimeout(d.ctx, 3*stepTimeout)
	var items iter.Seq2[string, error]
	switch s.Call {
	case "scan":
		items = describeAll(d.kv.Scan(ctx, s.keyRange()), func(r client.Record) string {
			if r.Type != client.TypeString {
				return string(r.Key) + " " + describeValue(r)
			}
			return string(r.Key)
		})
	case "dump":
		items = describeAll(d.kv.Dump(ctx, []byte(s.Key), client.Source{}), func(p client.Piece) string { return fmt.Sprint(len(p.Elements)) })
	case "observe":
		items = describeAll(coord.NewElection(d.kv, s.Key, coord.Options{}).Observe(ctx), func(l coord.Leader) string { return l.Value })
	default:
		items, err = d.watch(ctx, s, watch)
	}
	next, stop := iter.Pull2(items)
	d.next = next
	d.stopItems = func() {
		cancel()
		stop()
	}
	return err
}

func (d *goDriver) watch(ctx context.Context, s sdkStep, w client.Watch) (_ iter.Seq2[string, error], err error) {
	w.WithState, w.ReportOutages, w.WithTypes = s.WithState, s.Outages, true
	if s.Token != "" {
		w.ResumeToken, _ = hex.DecodeString(s.Token)
	}
	if s.Commits {
		batches, err := d.kv.WatchCommits(ctx, w)
		return describeAll(batches, d.describeBatch), err
	}
	events := d.kv.Watch(ctx, w)
	if s.Established {
		events, err = d.kv.StartWatch(ctx, w)
	}
	return describeAll(events, d.describeEvent), err
}

func (d *goDriver) describeEvent(e client.Event) string {
	if e.ResumeToken != nil {
		d.token = e.ResumeToken
	}
	return strings.TrimSpace(fmt.Sprintf("%v %s %s", e.Kind, e.Key, describeValue(e.Record)))
}

func (d *goDriver) describeBatch(b client.Batch) string {
	slices.SortStableFunc(b.Events, func(a, b client.Event) int { return bytes.Compare(a.Key, b.Key) })
	var events []string
	for _, e := range b.Events {
		events = append(events, d.describeEvent(e))
	}
	d.token = b.ResumeToken
	return cmp.Or(strings.Join(events, ", "), "progress")
}

func describeAll[T any](items iter.Seq2[T, error], describe func(T) string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for item, err := range items {
			if !yield(describe(item), err) {
				return
			}
		}
	}
}

func (d *goDriver) take(s sdkStep) (sdkResult, error) {
	items := []string{}
	for len(items) < s.Count {
		item, err, more := d.next()
		if err != nil {
			return nil, err
		}
		if !more {
			break
		}
		if item != "progress" && (!s.Changes || item != "ready") {
			items = append(items, item)
		}
	}
	return sdkResult{"items": items, "token": hex.EncodeToString(d.token)}, nil
}

func (d *goDriver) coordinate(ctx context.Context, s sdkStep) (_ sdkResult, err error) {
	options := coord.Options{TTL: time.Duration(s.TTLMs) * time.Millisecond}
	mutex, election := coord.NewMutex(d.kv, s.Key, options), coord.NewElection(d.kv, s.Key, options)
	var claim *coord.Claim
	switch s.Call {
	case "lock":
		claim, err = mutex.Lock(ctx)
	case "try_lock":
		claim, err = mutex.TryLock(ctx)
	case "campaign":
		claim, err = election.Campaign(ctx, s.Value)
	case "leader":
		leader, err := election.Leader(ctx)
		return sdkResult{"value": leader.Value}, err
	case "check":
		return sdkResult{"held": d.claim.Err() == nil}, nil
	case "release":
		return nil, d.claim.Release(ctx)
	default:
		return nil, fmt.Errorf("no call is named %q", s.Call)
	}
	if errors.Is(err, coord.ErrHeld) {
		return sdkResult{"held": false}, nil
	}
	if err != nil {
		return nil, err
	}
	d.claim = claim
	return sdkResult{"held": true, "version": fmt.Sprint(claim.Fence())}, nil
}
