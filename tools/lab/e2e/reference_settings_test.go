package e2e

import "testing"

const settingsIntroduction = `These settings belong to the whole cluster. A change applies at once, and an empty value restores the default.

    miructl config get
    miructl config set store.down-after 1h
    miructl config set store.down-after ""

- ` + "`--dry-run`" + ` previews the moves that a change would cause. Balancing may use half of each limit.
- A shard has 1, 3, 5 or 7 replicas, because 4 survive no more failures than 3. With too few stores, it has the next lower odd number.
- A disconnected store gets no new replicas or leaders.
- A stored setting that is unknown or invalid is ignored, and health names it.

See also [durability and leases](../operations/durability.md), [splits](../operations/stores.md#automatic-splits) and
[zones](../operations/disasters.md#a-zone-is-lost).`

func TestReferenceOfSettingsIsCurrent(t *testing.T) {
	var config struct {
		Settings []struct{ Name, Default, About string }
	}
	if err := startCluster(t, 1, 1).queryJSON(&config, "config", "get"); err != nil {
		t.Fatal(err)
	}
	page := newReferencePage("Cluster settings", "miructl config get", settingsIntroduction)
	page.table("setting", "default", "meaning")
	for _, s := range config.Settings {
		page.row(markdownCode(s.Name), markdownText(s.Default), markdownText(s.About))
	}
	page.check(t, "settings.md")
}
