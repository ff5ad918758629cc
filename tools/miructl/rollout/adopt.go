package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// Adoption holds the options of Adopt, which rebuilds the plan by inspecting a running cluster.
type Adoption struct {
	// Host is the machine at which the inspection of the running cluster begins. It supplies the cluster's endpoints
	// and credentials. Any machine of the cluster will do, and "" means the local machine.
	Host string
	// Files names files that hold the output of `miructl cluster describe-machine`. The administrator creates them by
	// hand if miructl cannot run commands on the machines.
	Files []string
	// Password, if set, is used for the user admin instead of the password that is stored on the machines.
	Password string
	// From is a directory with the CA that the cluster will use from now on. If From is empty, a new CA is created.
	// The cluster cannot keep its current CA, because that CA's private key cannot be recovered from the machines.
	From authority.Dir
}

// Adopt rebuilds the administrator's configuration directory, r.Dir, by inspecting a running cluster. The directory
// holds the list of machines, the CA and the secrets.
//
// The CA's private key cannot be recovered this way, so Adopt also begins a rotation to a new CA. If Adopt is run
// again, it only continues that rotation.
func (r *Rollout) Adopt(ctx context.Context, a Adoption) (o Outcome, err error) {
	if !r.Dir.HasPlan() {
		found, password, err := r.discover(ctx, a)
		if err != nil {
			return o, err
		}
		if o.Result, err = r.Dir.Adopt(found, password, a.From); err != nil {
			return o, err
		}
		if o.Backup != nil {
			r.announceBackupKey(false)
		}
	}
	if o.State, err = r.begin(ctx); err != nil || o.Rotation.Stage == "" {
		return o, err
	}
	return r.BeginRotation(ctx, a.From)
}

// discover gets the cluster's endpoints and credentials from one machine, and then asks the cluster for the list of
// all machines.
func (r *Rollout) discover(ctx context.Context, a Adoption) (found []bundle.Found, password string, err error) {
	known, err := r.firstDescriptions(ctx, a)
	if err != nil {
		return nil, "", err
	}
	way := known[0].Setup.Access
	if way.Password = cmp.Or(a.Password, way.Password); way.Password == "" {
		return nil, "", errors.New("the machine has no password of the user admin: give it with --password-file")
	}
	v, err := r.Connect(way).Look(ctx)
	if err != nil {
		return nil, "", err
	}
	if found, err = machinesOf(v); err != nil {
		return nil, "", err
	}
	for i, m := range found {
		found[i].Description, err = r.describeSetup(ctx, known, m.Host)
		if err != nil && v.checkStopped(bundle.Machine{Host: m.Host}) != nil {
			return nil, "", err
		}
		if err != nil {
			r.sayf("%s is down. If it ran the backup, add that again with miructl cluster init --backup", m.Host)
		}
	}
	return found, way.Password, nil
}

func (r *Rollout) firstDescriptions(ctx context.Context, a Adoption) (all []bundle.Description, err error) {
	if len(a.Files) == 0 {
		d, err := r.Machines.Describe(ctx, a.Host, bundle.Query{Setup: true})
		return []bundle.Description{d}, err
	}
	for _, file := range a.Files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		d, err := parseDescription(file, text)
		if err != nil || d.Setup == nil {
			return nil, cmp.Or(err, fmt.Errorf("%s lacks the machine's setup: give describe-machine the flag --secrets", file))
		}
		all = append(all, d)
	}
	return all, nil
}

func (r *Rollout) describeSetup(ctx context.Context, known []bundle.Description, host string) (bundle.Description, error) {
	if i := slices.IndexFunc(known, func(d bundle.Description) bool { return d.Setup.Host == host }); i >= 0 {
		return known[i], nil
	}
	if r.Machines == nil {
		return bundle.Description{}, fmt.Errorf("%s belongs to the cluster: add its --description", host)
	}
	return r.Machines.Describe(ctx, host, bundle.Query{Setup: true})
}

// machinesOf returns the host and zone of each store's machine, sorted by host.
func machinesOf(v View) (found []bundle.Found, err error) {
	zones := map[string]string{}
	for _, s := range v.Stores {
		host, _, _ := net.SplitHostPort(s.Store.Addr)
		if _, err := bundle.ParseHost(host); err != nil || s.Store.Addr != (bundle.Machine{Host: host}).StoreAddr() {
			return nil, fmt.Errorf("store %d is at %q, but a plan has one store on each machine, at the default port: move or remove it", s.Store.Id, s.Store.Addr)
		}
		zones[host] = adminview.StoreOf(s).Labels["zone"]
	}
	for _, addr := range v.Status.Pds {
		host, _, _ := net.SplitHostPort(addr)
		if _, ok := zones[host]; !ok {
			return nil, fmt.Errorf("the placement driver at %s has no store beside it, but each machine of a plan has: start a store and a router there", addr)
		}
	}
	for _, host := range slices.Sorted(maps.Keys(zones)) {
		found = append(found, bundle.Found{Host: host, Zone: zones[host]})
	}
	return found, nil
}
