package api

// UnnamedPool confirms a power-down in place of the name of a pool that has none.
const UnnamedPool = "pool"
