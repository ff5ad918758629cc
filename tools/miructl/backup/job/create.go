package job

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// CutMode says whether a backup is read from a cut.
type CutMode string

// These modes say whether a backup reads from a cut. If the cluster cannot take one, CutAuto warns and continues
// without it, and CutRequire fails. CutOff never takes one.
const (
	CutAuto    CutMode = "auto"
	CutRequire CutMode = "require"
	CutOff     CutMode = "off"
)

// Create is one run of `miructl backup create`.
type Create struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	// Shortfalls collects a warning if the cluster's settings, namespaces or users cannot be read. The backup is then
	// written without them.
	Shortfalls *exit.Shortfalls

	To backup.Location
	// Options has the user's choices. Run fills in the remaining fields, such as the cluster's ID and the metadata to
	// save.
	Options backup.Options
	// Users makes the backup include the users, roles and quotas.
	Users bool
	Cut   CutMode
}

// Created describes a new backup.
type Created struct {
	Summary
	Retries  int64   `json:"retries"`
	Restarts int64   `json:"restarts"`
	Seconds  float64 `json:"seconds"`
}

// Run writes the backup. It saves the keys even if no placement driver answers.
func (c *Create) Run(ctx context.Context) (created Created, err error) {
	err = c.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		created, err = c.create(ctx, kv)
		return err
	})
	return created, err
}

func (c *Create) create(ctx context.Context, kv *client.Client) (Created, error) {
	cluster, routers, err := c.Cluster.FindRouters(ctx)
	if err != nil {
		return Created{}, err
	}
	shards, keys := c.estimateSize(ctx)
	o := c.Options
	o.Cluster, o.Shards = cluster.String(), shards
	o.Warn = func(message string) { c.Terminal.Warnf("%s", message) }
	o.Clients = c.Cluster.ObserveClients(routers, func(note string) { c.Terminal.Notef("%s", note) })
	warnOfUnknownExcluded(ctx, c.Cluster, o.Excluded, o.Warn)
	var lacking []string
	began := c.policyRevision(ctx)
	o.Attachments = readAttachments(ctx, c.Cluster, c.Users, func(name string, err error) {
		if err != nil && ctx.Err() == nil {
			c.Terminal.Warnf("the backup will hold no %s: %v", name, err)
			lacking = append(lacking, name)
		}
	})
	if c.Cut != CutOff {
		o.Cut = backup.CutOptions{From: matchingCutter{kv, c, o.Attachments}, Required: c.Cut == CutRequire, Warn: o.Warn}
	}
	var p bulk.Progress
	begin := time.Now()
	finish := c.Terminal.ShowKeys("", keys, p.Records.Load)
	m, err := backup.Create(ctx, kv, c.To, o, &p)
	finish()
	if err != nil {
		return Created{}, noBackupMade(&p, err)
	}
	c.checkLayouts(ctx, o.Attachments, began)
	if len(lacking) > 0 {
		c.Shortfalls.Addf("the backup lacks the %s", strings.Join(lacking, " and the "))
	}
	c.noteHalfRestored(o.Attachments)
	return Created{summarize(c.To, m, o.Attachments), p.Retries.Load(), p.Restarts.Load(), time.Since(begin).Seconds()}, nil
}

// estimateSize asks the placement driver how many shards and keys the cluster has. An unknown number of shards is
// returned as 0, and an unknown number of keys as -1.
func (c *Create) estimateSize(ctx context.Context) (shards int, keys int64) {
	ctx, cancel := context.WithTimeout(ctx, min(c.Cluster.FindTimeout(), c.Cluster.Timeout))
	defer cancel()
	pd, err := c.Cluster.FindPD(ctx)
	if err != nil {
		return 0, -1
	}
	defer pd.Close()
	listed, err := pd.ListShards(ctx)
	if err != nil {
		return 0, -1
	}
	for _, s := range listed.Shards {
		keys += int64(adminview.ShardOf(s).Keys)
	}
	// Treat zero keys as unknown, because the leaders may not have reported their counts yet.
	return len(listed.Shards), cmp.Or(keys, -1)
}

func noBackupMade(p *bulk.Progress, cause error) error {
	return backupError(fmt.Errorf("stopped after %s; no backup was made: %w", plural.Of(p.Records.Load(), "key"), cause))
}
