//! The worst-case cost of regular expressions.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{AssertionKind, Ast, RepetitionKind, RepetitionRange};

/// Matching a byte with a format or a small pattern costs about as much as reading this many.
pub(super) const MATCH_COST: usize = 8;

/// Positions of a pattern that can be advanced for the cost of reading one byte.
const POSITIONS_PER_BYTE: usize = 4;

/// Bytes by which the validator's translation of a class such as `\s` lengthens a pattern, on average over its passes.
const TRANSLATION_BYTES: usize = 12;

/// How many bytes can be read for the cost of matching one with `pattern`.
///
/// A pattern whose automaton is too large is simulated, and every position in it can be active at once.
pub(super) fn match_cost(pattern: &str) -> usize {
    let parse = |pattern: &str| Parser::new().parse(pattern).ok();
    // The validator translates `\cX`, which the parser does not know.
    let Some(ast) = parse(pattern).or_else(|| parse(&pattern.replace(r"\c", "c"))) else {
        return MATCH_COST.max(pattern.len());
    };
    let active = match &ast {
        Ast::Concat(concat) => match &concat.asts[..] {
            // It is entered once, so only one of its positions is active.
            [Ast::Assertion(start), Ast::Repetition(first), rest @ ..]
                if start.kind == AssertionKind::StartLine && positions(&first.ast) == 1 =>
            {
                sum(rest)
            }
            all => sum(all),
        },
        _ => positions(&ast),
    };
    MATCH_COST.max(active / POSITIONS_PER_BYTE)
}

/// The characters and classes of a pattern, with counted repetitions written out.
fn positions(ast: &Ast) -> usize {
    match ast {
        Ast::Concat(concat) => sum(&concat.asts),
        Ast::Alternation(alternation) => sum(&alternation.asts),
        Ast::Group(group) => positions(&group.ast),
        Ast::Repetition(repetition) => {
            let count = match repetition.op.kind {
                RepetitionKind::Range(
                    RepetitionRange::Exactly(count)
                    | RepetitionRange::AtLeast(count)
                    | RepetitionRange::Bounded(_, count),
                ) => count.max(1),
                _ => 1,
            };
            positions(&repetition.ast).saturating_mul(count as usize)
        }
        _ => 1,
    }
}

fn sum(all: &[Ast]) -> usize {
    all.iter().map(positions).fold(0, usize::saturating_add)
}

/// Steps for checking that `text` is a regular expression. The validator parses it again for each class that it translates.
pub(super) fn syntax_steps(text: &[u8]) -> usize {
    let is_translated = |pair: &&[u8]| pair[0] == b'\\' && b"cdDsSwW".contains(&pair[1]);
    let translated = text.windows(2).filter(is_translated).count();
    (translated + 1).saturating_mul(text.len() + TRANSLATION_BYTES * translated)
}
