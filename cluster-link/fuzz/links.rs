//! The properties of the decoders of links, shared by the fuzz targets and the tests.

use cluster_link::NodeId;
use cluster_link::link::{
    End, Exchange, Hello, Introduction, LinkError, LinkIdentity, LwwMessage, Payload, Receiver,
    SealedStream, Sender,
};
use cluster_link::membership::ClusterKey;

/// Whatever decodes as a payload, a handshake message or a change log message survives a round trip.
pub(crate) fn payload(input: &[u8]) {
    if let Ok(Some(payload)) = Payload::read(input) {
        assert_eq!(
            Payload::read(&encoded(|out| payload.write(out))),
            Ok(Some(payload))
        );
    }
    if let Some(identity) = LinkIdentity::read(input) {
        assert_eq!(
            LinkIdentity::read(&encoded(|out| identity.write(out))),
            Some(identity)
        );
    }
    if let Some(introduction) = Introduction::read(input) {
        assert_eq!(
            Introduction::read(&encoded(|out| introduction.write(out))),
            Some(introduction)
        );
    }
    if let Ok(Some((Some(message), _))) = LwwMessage::read(input) {
        let bytes = encoded(|out| message.write(out));
        assert_eq!(
            LwwMessage::read(&bytes),
            Ok(Some((Some(message), bytes.len())))
        );
    }
}

/// Both ends of a link and its encryption act the same however the input is split.
pub(crate) fn link(input: &[u8]) {
    let chunk_bytes = 1 + input.len() % 23;
    assert_eq!(receive(input, chunk_bytes), receive(input, usize::MAX));
    assert_eq!(
        acknowledge(input, chunk_bytes),
        acknowledge(input, usize::MAX)
    );
    let sealed = encoded(|out| sealed_stream(End::Connected).seal(input, out));
    let (mut stream, mut plain) = (sealed_stream(End::Accepted), Vec::new());
    for chunk in sealed.chunks(chunk_bytes) {
        stream
            .open(chunk, &mut plain)
            .expect("the record is authentic");
    }
    // The input itself is not authentic at this position, so it adds nothing.
    _ = input
        .chunks(chunk_bytes)
        .try_for_each(|chunk| stream.open(chunk, &mut plain));
    assert_eq!(plain, input);
}

pub(crate) fn encoded(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut bytes);
    bytes
}

pub(crate) fn sealed_stream(end: End) -> SealedStream {
    let exchange = Exchange {
        cluster: "skein",
        offers: [&[1; 32], &[2; 32]],
        secret: &[3; 32],
    };
    SealedStream::new(&ClusterKey::new(&[7; 32]), &exchange, end)
}

/// A sender that has written its hello to `out`, and holds two frames.
pub(crate) fn sender(out: &mut Vec<u8>) -> Sender {
    let mut sender = Sender::new(NodeId([1; 16]), 2, 3, 8, 4_000);
    for content in ["first", "second"] {
        sender.push(content.as_bytes()).expect("there is room");
    }
    sender.connect(out);
    sender
}

/// The answers of a receiver that settles every frame after the hello.
pub(crate) fn receive(input: &[u8], chunk_bytes: usize) -> Result<Vec<u8>, LinkError> {
    let (hello, length) = Hello::read(input)?.ok_or(LinkError::Malformed)?;
    let (mut receiver, mut answers) = (Receiver::new(&hello, 900_000), Vec::new());
    receiver.connect(&hello, &mut answers)?;
    let mut numbers = Vec::new();
    for chunk in input[length..].chunks(chunk_bytes) {
        receiver.handle_bytes(chunk, |number, _| numbers.push(number))?;
    }
    for number in numbers {
        receiver.settle(number);
    }
    receiver.write(&mut answers);
    Ok(answers)
}

/// What a sender has settled and writes after these answers.
fn acknowledge(input: &[u8], chunk_bytes: usize) -> Result<(u64, Vec<u8>), LinkError> {
    let mut sender = sender(&mut Vec::new());
    input
        .chunks(chunk_bytes)
        .try_for_each(|chunk| sender.handle_bytes(chunk))?;
    Ok((
        sender.settled(),
        encoded(|out| sender.write(usize::MAX, out)),
    ))
}
