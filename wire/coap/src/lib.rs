//! CoAP messages and the payload formats of `LwM2M`.
