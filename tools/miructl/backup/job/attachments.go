package job

import (
	"context"
	"encoding/json"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// readAttachments reads the settings, the namespaces and, if asked to, the users. It passes the outcome of each read
// to the callback. It never fails, because a backup of the keys alone is better than no backup.
func readAttachments(ctx context.Context, c *admin.Cluster, users bool, report func(name string, err error)) backup.Attachments {
	attached := backup.Attachments{}
	attach := func(name string, save func(context.Context, *admin.Cluster) ([]byte, error)) {
		text, err := save(ctx, c)
		if text != nil && err == nil {
			attached[name] = text
		}
		report(name, err)
	}
	attach(backup.SettingsAttachment, saveSettings)
	attach(backup.NamespacesAttachment, saveNamespaces)
	if users {
		attach(backup.UsersAttachment, saveUsers)
	}
	return attached
}

// saveSettings returns the cluster's settings as JSON, to be stored in a backup.
func saveSettings(ctx context.Context, c *admin.Cluster) ([]byte, error) {
	var settings backup.Settings
	err := c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		settings, err = readSettings(ctx, c, pd)
		return err
	})
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(settings, "", "  ")
}

func readSettings(ctx context.Context, c *admin.Cluster, pd *pdclient.Client) (backup.Settings, error) {
	config, err := pd.Placement().GetConfig(ctx)
	if err != nil {
		return backup.Settings{}, c.Explain(err)
	}
	cluster, err := pd.ClusterStatus(ctx)
	if err != nil {
		return backup.Settings{}, c.Explain(err)
	}
	return backup.SettingsOf(config, cluster), nil
}

// saveNamespaces returns the JSON file that a backup stores about namespaces. It has their definitions, and the root
// namespace's setting for keyspace events. It returns nil if there is neither.
func saveNamespaces(ctx context.Context, c *admin.Cluster) ([]byte, error) {
	listed, err := c.ListNamespaces(ctx)
	if err != nil || (len(listed.Namespaces) == 0 && listed.RootKeyspaceEvents == nil) {
		return nil, err
	}
	policy := &pdpb.AccessPolicy{KeyspaceEvents: listed.RootKeyspaceEvents}
	for _, n := range listed.Namespaces {
		policy.Namespaces = append(policy.Namespaces, n.GetNamespace())
	}
	return accessfile.Encode(policy)
}

// saveUsers returns the cluster's users, roles and quotas as JSON, to be stored in a backup. It includes the hashes
// of passwords and tokens.
func saveUsers(ctx context.Context, c *admin.Cluster) (text []byte, err error) {
	err = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		policy, err := pd.ExportAccess(ctx)
		if err != nil {
			return c.Explain(err)
		}
		text, err = accessfile.Encode(policy)
		return err
	})
	return text, err
}

// decodePolicy parses and validates a backup's JSON file of users, or its file of namespaces.
func decodePolicy(text []byte) (*pdpb.AccessPolicy, error) {
	// Discard the warnings, which are meant for files that people edit.
	saved, err := accessfile.Decode(text, func(string) {})
	if err != nil {
		return nil, err
	}
	return saved, access.Validate(saved)
}
