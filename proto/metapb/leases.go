package metapb

// LeaseStage returns the plan's stage of read leases. If the plan has none, the stage follows from whether the
// cluster was created with leases.
func (p *DurabilityPlan) LeaseStage(createdWithLeases bool) LeaseStage {
	switch {
	case p.GetLeases() != LeaseStage_LEASE_STAGE_UNSPECIFIED:
		return p.Leases
	case createdWithLeases:
		return LeaseStage_LEASE_STAGE_ON
	}
	return LeaseStage_LEASE_STAGE_OFF
}

// Next returns the stage that follows once all stores have confirmed the current stage.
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

// Honoured reports whether voters assume that their leader has a lease.
func (s LeaseStage) Honoured() bool { return s.Used() || s.IsChanging() }
