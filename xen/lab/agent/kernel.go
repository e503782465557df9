package agent

// LeanKernel are options for every Linux of the lab. They leave out work that protects nothing here, and that an emulator pays dearly for.
// It speculates on nothing, and it looks up the target of each indirect jump that defences against speculation add.
const LeanKernel = "mitigations=off norandmaps randomize_kstack_offset=off init_on_alloc=0 lsm=capability audit=0 psi=0 nowatchdog cryptomgr.notests"
