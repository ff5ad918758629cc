package job

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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

// These modes say whether a backup reads from a cut. If the cluster cannot take one, CutAuto continues without it
// and reports a shortfall, and CutRequire fails. CutOff never takes one.
const (
	CutAuto    CutMode = "auto"
	CutRequire CutMode = "require"
	CutOff     CutMode = "off"
)

// Create is one run of `miructl backup create`.
type Create struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	// Shortfalls collects what the backup lacks, such as settings that could not be read. The rest is still written.
	Shortfalls *exit.Shortfalls

	To backup.Location
	// Options has the user's choices. Run fills in the remaining fields, such as the cluster's ID and the metadata to
	// save.
	Options backup.Options
	// Users makes the backup include the users, roles and quotas. With UsersIfAllowed, a caller who may not read them
	// gets a backup without them, and no shortfall.
	Users, UsersIfAllowed bool
	Cut                   CutMode

	// unread has the error of each attachment that could not be read.
	unread map[string]error
	// uncheckedCut says why the last cut could not be checked against the placement driver, or is nil.
	uncheckedCut error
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
	began, unknownBegin := c.policyRevision(ctx)
	o.Attachments, c.unread = backup.Attachments{}, map[string]error{}
	c.readAttachments(ctx, o.Attachments)
	o.Lacks = func(ctx context.Context) []backup.Lack { return c.findLacks(ctx, o.Attachments, began, unknownBegin) }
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
	for _, lack := range o.Attachments.Lacks() {
		c.Shortfalls.Addf("%s", lack.Text)
	}
	if c.Cut != CutOff && o.Attachments.Cut() == nil {
		c.Shortfalls.Addf(notOneMoment)
	}
	c.noteHalfRestored(o.Attachments)
	return Created{summarize(c.To, m, o.Attachments), p.Retries.Load(), p.Restarts.Load(), time.Since(begin).Seconds()}, nil
}

// readAttachments updates the attachments. One that cannot be read again stays as it is.
func (c *Create) readAttachments(ctx context.Context, attached backup.Attachments) {
	maps.Copy(attached, readAttachments(ctx, c.Cluster, c.Users, func(name string, err error) {
		_, known := c.unread[name]
		switch {
		case err == nil:
			c.unread[name] = nil
		case known, ctx.Err() != nil:
		case name == backup.UsersAttachment && c.UsersIfAllowed && status.Code(err) == codes.PermissionDenied:
			c.Terminal.Notef("the backup will hold no users, because only the role admin may read them")
			c.Users = false
		default:
			c.Terminal.Warnf("the backup will hold no %s: %v", name, err)
			c.unread[name] = err
		}
	}))
}

// findLacks runs after the keys are written. The last arguments are the results of policyRevision at the start.
func (c *Create) findLacks(ctx context.Context, attached backup.Attachments, began uint64, unknownBegin error) (lacks []backup.Lack) {
	for _, name := range slices.Sorted(maps.Keys(c.unread)) {
		if c.unread[name] != nil {
			lacks = append(lacks, backup.Lack{Text: "the backup lacks the " + name})
		}
	}
	unchecked := c.uncheckedCut
	if attached.Cut() == nil {
		changed, err := c.checkLayouts(ctx, attached, began)
		lacks, unchecked = append(lacks, changed...), cmp.Or(err, unknownBegin)
	}
	if unchecked != nil {
		c.Terminal.Warnf("cannot check the backup: %v", unchecked)
		lacks = append(lacks, backup.Lack{Keys: true, Text: "the backup could not check itself with a placement driver, and may lack keys"})
	}
	return lacks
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
