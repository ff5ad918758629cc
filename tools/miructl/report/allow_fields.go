package report

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// rule says whether and how a field of a response goes into the report.
type rule int

const (
	omit      rule = iota // the field is left out; this is also the rule of an unlisted field
	keep                  // the field is kept, because no part of its content comes from a user
	asAddress             // the field is kept if it is a plain host and port
	asMessage             // filter.message hides any words that may be users' data
	asAlias               // filter.alias replaces the value with a numbered placeholder
)

// allowedFields has a rule for each response field that could hold users' data (needsRule). A test checks that no
// such field is missing.
var allowedFields = byField(map[rule]string{
	keep: `ClusterStatusResponse.mode Finding.kind StoreProblem.kind ObservedMode.name HashRange.first HashRange.last
		Operator.by Operator.from Operator.to Split.by Scheduler.name Setting.name Setting.default_value
		Authorities.chain Authorities.trusted`,
	asAddress: `ClusterStatusResponse.pd_leader ClusterStatusResponse.pds Finding.router Store.addr Store.metrics_addr
		RouterReport.grpc_addr RouterReport.redis_addr RouterReport.http_addr RouterReport.metrics_addr RouterReport.peer_addr DriverLink.addr`,
	asMessage: `ClusterStatusResponse.phase Finding.what Finding.todo StoreProblem.what StoreProblem.todo StoreStats.log_state
		BrokenLink.cause DurabilityReport.obstacle KeptCopy.reason RouterState.refusal ProcessReport.name
		ProcessStatus.certificate_issue ProcessStatus.certificate_todo ReplicaReport.reason ReplicaReport.suspended
		SealReport.suspect ShardStatus.outage Formation.loss Loss.what Split.cancel_reason Split.why SplitReport.reason
		SplitProgress.steps SplitProgress.waits Operator.why Operator.steps Operator.waits Operator.outcome
		ListSchedulersResponse.halted Setting.value DriverLink.name DriverLink.cause`,
	asAlias: `Store.labels Store.given_labels Store.directory_id ProcessReport.machine ProcessReport.cgroup BackupStatus.location
		BackupStatus.error BackupStatus.broken_by BackupProcess.location BackupProcess.name ProcessReport.kernel StoreStats.kernel`,
	omit: `ClusterStatusResponse.findings RouterReport.peer_id RouterState.instance RouterState.keyspaces_blocked_by RouterState.namespaces RouterState.traffic
		DurabilityReport.ignored_log_dir KeptCopy.name KeptCopy.directory BootMark.nonce CopySummary.sum TxnReport.oldest_home
		Scheduler.about Setting.about BackupProcess.key_ids`,
})

func byField(lists map[rule]string) map[string]rule {
	rules := map[string]rule{}
	for r, list := range lists {
		for name := range strings.FieldsSeq(list) {
			rules[name] = r
		}
	}
	return rules
}

func nameOf(field protoreflect.FieldDescriptor) string {
	return string(field.Parent().Name() + "." + field.Name())
}

// needsRule reports whether a field could hold users' data. That includes fixed-size numbers, which the protocols
// use for hashes and checksums.
func needsRule(field protoreflect.FieldDescriptor) bool {
	switch field.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.Fixed32Kind, protoreflect.Fixed64Kind:
		return true
	default:
		return field.IsMap()
	}
}

// fields removes or hides the content of a response's fields in place, according to the rules in allowedFields.
func (f *filter) fields(m protoreflect.Message) {
	// Health issues about backups and standbys quote the errors of a backup process, so their text is hidden
	// completely. That process handles users' keys and S3 secrets, and the filter is designed only for the messages
	// of servers.
	if issue, ok := m.Interface().(*pdpb.Finding); ok && (strings.HasPrefix(issue.Kind, "backup") || strings.HasPrefix(issue.Kind, "standby")) {
		defer func() { issue.What = hidden }()
	}
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		r, listed := allowedFields[nameOf(field)]
		switch {
		case r == omit && (listed || needsRule(field)):
			m.Clear(field)
		case field.IsMap():
			cleaned := m.NewField(field)
			for key, item := range value.Map().Range {
				cleaned.Map().Set(protoreflect.ValueOfString(f.message(key.String())).MapKey(), f.value(r, item))
			}
			m.Set(field, cleaned)
		case field.IsList():
			for i := range value.List().Len() {
				value.List().Set(i, f.value(r, value.List().Get(i)))
			}
		default:
			m.Set(field, f.value(r, value))
		}
		return true
	})
}

func (f *filter) value(r rule, v protoreflect.Value) protoreflect.Value {
	switch r {
	case asAddress:
		return protoreflect.ValueOfString(cleanAddress(v.String()))
	case asMessage:
		return protoreflect.ValueOfString(f.message(v.String()))
	case asAlias:
		return protoreflect.ValueOfString(f.alias(v.String()))
	default:
		if m, ok := v.Interface().(protoreflect.Message); ok {
			f.fields(m)
		}
		return v
	}
}
