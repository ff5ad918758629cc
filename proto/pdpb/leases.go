package pdpb

// LeaseSetting is the setting of miructl config that turns read leases on and off.
const LeaseSetting = "reads.lease"
