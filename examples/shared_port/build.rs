//! Generates the gRPC service of the tonic example, without `protoc`. In a `.proto` file it would be:
//!
//! ```text
//! service Quorum { rpc Carry(stream Chunk) returns (stream Chunk); }
//! message Chunk { bytes data = 1; }
//! ```

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let carry = Method::builder().name("carry").route_name("Carry").codec_path("tonic_prost::ProstCodec");
    let carry =
        carry.input_type("super::Chunk").output_type("super::Chunk").client_streaming().server_streaming();
    Builder::new().compile(&[Service::builder().package("app").name("Quorum").method(carry.build()).build()]);
}
