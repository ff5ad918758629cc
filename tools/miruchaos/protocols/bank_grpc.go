package protocols

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// txnTeller returns a bank client that reads with a Txn of gets, and writes with a Txn that compares the keys'
// versions.
func (d grpcClient) txnTeller() Teller {
	return Teller{Name: "Txn", Transfer: d.transferByTxn, Read: func(ctx context.Context, keys []string) ([]int64, error) {
		_, balances, err := d.readByTxn(ctx, keys)
		return balances, err
	}}
}

func (d grpcClient) readByTxn(ctx context.Context, keys []string) ([]client.TxnOutcome, []int64, error) {
	var txn client.Txn
	for _, key := range keys {
		txn.Then = append(txn.Then, client.GetOp([]byte(key)))
	}
	result, err := d.kv.Txn(ctx, txn)
	if err != nil {
		return nil, nil, err
	}
	balances, err := balancesOf(keys, result.Outcomes, func(o client.TxnOutcome) string { return string(o.Record.Value) })
	return result.Outcomes, balances, err
}

func (d grpcClient) transferByTxn(ctx context.Context, t Transfer) error {
	seen, balances, err := d.readByTxn(ctx, []string{t.From, t.To})
	if err != nil {
		return refused{err}
	}
	var txn client.Txn
	for _, o := range seen {
		unchanged := client.IfAbsent()
		if o.Found {
			unchanged = client.IfVersion(o.Record.Version)
		}
		txn.If = append(txn.If, client.Compare(o.Record.Key, unchanged))
	}
	amount := t.amount(balances[0])
	debit := client.PutOp([]byte(t.From), number(balances[0]-amount))
	if t.Close {
		debit = client.DeleteOp([]byte(t.From))
	}
	txn.Then = []client.Op{debit, client.PutOp([]byte(t.To), number(balances[1]+amount)), client.IncrementOp([]byte(t.Counter), 1)}
	result, err := d.kv.Txn(ctx, txn)
	switch {
	case err != nil:
		return markRefused(err)
	case !result.Succeeded:
		return errConflict
	}
	return checkApplied(result.Applied)
}

// transactTeller returns a client of the bank workload that reads all balances atomically with BatchGet, and writes
// with Transact.
func (d grpcClient) transactTeller() Teller {
	return Teller{Name: "Transact", Read: d.readByBatch, Transfer: func(ctx context.Context, t Transfer) error {
		return markRefused(d.kv.Transact(ctx, t.runIn))
	}}
}

func (d grpcClient) readByBatch(ctx context.Context, keys []string) ([]int64, error) {
	var names [][]byte
	for _, key := range keys {
		names = append(names, []byte(key))
	}
	answers := d.kv.BatchGet(ctx, names, client.OneMoment())
	for _, a := range answers {
		if a.Err != nil {
			return nil, a.Err
		}
	}
	return balancesOf(keys, answers, func(a client.Answer) string { return string(a.Record.Value) })
}

func (t Transfer) runIn(tx *client.Tx) error {
	var values [3]int64
	for i, key := range []string{t.From, t.To, t.Counter} {
		record, _, err := tx.Get([]byte(key))
		if err != nil {
			return refused{err}
		}
		if values[i], err = Balance(string(record.Value)); err != nil {
			return err
		}
	}
	amount := t.amount(values[0])
	if t.Close {
		tx.Delete([]byte(t.From))
	} else {
		tx.Put([]byte(t.From), number(values[0]-amount))
	}
	tx.Put([]byte(t.To), number(values[1]+amount))
	tx.Put([]byte(t.Counter), number(values[2]+1))
	return nil
}

func markRefused(err error) error {
	if errors.Is(err, client.ErrRefused) {
		return refused{err}
	}
	return err
}

// unaryClient sends each request as one plain gRPC call. Unlike the Go client, it never retries.
type unaryClient struct{ conn *grpc.ClientConn }

func openUnary(addr string) (unaryClient, error) {
	conn, err := dial.GRPC(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	return unaryClient{conn}, err
}

func (d unaryClient) teller() Teller {
	return Teller{Name: "unary gRPC", Read: d.read, Transfer: d.transfer}
}

func (d unaryClient) read(ctx context.Context, keys []string) ([]int64, error) {
	txn := &kvpb.TxnRequest{}
	for _, key := range keys {
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}})
	}
	result, err := kvpb.NewKVClient(d.conn).Txn(ctx, txn)
	if err != nil {
		return nil, err
	}
	return balancesOf(keys, result.Answers, func(a *kvpb.TxnAnswer) string { return string(a.GetGet().GetValue()) })
}

func (d unaryClient) transfer(ctx context.Context, t Transfer) error {
	add := func(key string, delta int64) *kvpb.TxnOp {
		write := &kvpb.Write{Is: &kvpb.Write_Increment{Increment: &kvpb.IncrementRequest{Key: []byte(key), Delta: delta}}}
		return &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: write}}
	}
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{add(t.From, -t.Amount), add(t.To, t.Amount), add(t.Counter, 1)}}
	result, err := kvpb.NewKVClient(d.conn).Txn(ctx, txn)
	switch {
	case kvpb.DetailOf(err).GetKind() == kvpb.Kind_KIND_REFUSED:
		return refused{err}
	case err != nil:
		return err
	}
	return checkApplied(result.Applied)
}
