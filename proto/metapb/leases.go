package metapb

// LeaseStage returns whether read leases are on, off or being switched. If the setting was never changed, the plan
// does not record it. Leases are then on if createdWithLeases is true.
func (p *DurabilityPlan) LeaseStage(createdWithLeases bool) LeaseStage {
	switch {
	case p.GetLeases() != LeaseStage_LEASE_STAGE_UNSPECIFIED:
		return p.Leases
	case createdWithLeases:
		return LeaseStage_LEASE_STAGE_ON
	}
	return LeaseStage_LEASE_STAGE_OFF
}

// Next returns the next stage in turning read leases on or off. That stage begins once all stores have confirmed the
// current one.
func (s LeaseStage) Next() LeaseStage {
	switch s {
	case LeaseStage_LEASE_STAGE_STARTING:
		return LeaseStage_LEASE_STAGE_ON
	case LeaseStage_LEASE_STAGE_ENDING:
		return LeaseStage_LEASE_STAGE_OFF
	default:
		return s
	}
}

// IsChanging reports whether read leases are being turned on or off.
func (s LeaseStage) IsChanging() bool { return s.Next() != s }

// Used reports whether leaders serve reads under leases.
func (s LeaseStage) Used() bool { return s == LeaseStage_LEASE_STAGE_ON }

// Honoured reports whether voters must respect read leases, by electing no new leader while the old leader's lease
// may last. It is true while leases are on, and while they are being turned on or off.
func (s LeaseStage) Honoured() bool { return s.Used() || s.IsChanging() }
