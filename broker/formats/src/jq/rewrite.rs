//! Replaces the syntax that `jaq` evaluates differently from jq with calls of the definitions in `prelude.jq`.

use core::mem::take;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Pattern, Term};
use jaq_core::ops::{Cmp, Math};
use jaq_core::path::{Opt, Part, Path};

type Node<'s> = Term<&'s str>;

/// `term` with jq's meaning.
pub(super) fn rewrite(term: Node<'_>) -> Node<'_> {
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Break(_) | Term::Var(_) => term,
        Term::Str(format, parts) => string(format, parts),
        Term::Arr(items) => Term::Arr(items.map(|it| Box::new(rewrite(*it)))),
        Term::Obj(members) => Term::Obj(members.into_iter().map(member).collect()),
        Term::Neg(inner) => Term::Neg(Box::new(rewrite(*inner))),
        Term::BinOp(left, BinaryOp::Pipe(bound), right) => Term::BinOp(
            Box::new(rewrite(*left)),
            BinaryOp::Pipe(bound.map(destructure)),
            Box::new(rewrite(*right)),
        ),
        Term::BinOp(left, operator, right) => {
            let (left, right) = (rewrite(*left), rewrite(*right));
            match definition(&operator) {
                Some(name) => Term::Call(name, vec![left, right]),
                None => Term::BinOp(Box::new(left), operator, Box::new(right)),
            }
        }
        Term::Label(name, body) => Term::Label(name, Box::new(rewrite(*body))),
        Term::Fold(name, source, pattern, arguments) => Term::Fold(
            name,
            Box::new(rewrite(*source)),
            destructure(pattern),
            fold(name, arguments),
        ),
        Term::TryCatch(body, handler) => Term::TryCatch(
            Box::new(rewrite(*body)),
            handler.map(|it| Box::new(rewrite(*it))),
        ),
        Term::IfThenElse(branches, otherwise) => {
            let branches = branches.into_iter();
            Term::IfThenElse(
                branches.map(|it| (rewrite(it.0), rewrite(it.1))).collect(),
                otherwise.map(|it| Box::new(rewrite(*it))),
            )
        }
        Term::Def(mut definitions, body) => {
            for definition in &mut definitions {
                definition.body = rewrite(take(&mut definition.body));
            }
            Term::Def(definitions, Box::new(rewrite(*body)))
        }
        Term::Call(name, arguments) => {
            Term::Call(name, arguments.into_iter().map(rewrite).collect())
        }
        Term::Path(start, path) => path.0.into_iter().fold(rewrite(*start), step),
    }
}

const fn definition(operator: &BinaryOp<&str>) -> Option<&'static str> {
    Some(match operator {
        BinaryOp::Pipe(_) | BinaryOp::Comma | BinaryOp::Or | BinaryOp::And => {
            return None;
        }
        BinaryOp::Alt => "__default",
        BinaryOp::Math(Math::Add) => "__add",
        BinaryOp::Math(Math::Sub) => "__subtract",
        BinaryOp::Math(Math::Mul) => "__multiply",
        BinaryOp::Math(Math::Div) => "__divide",
        BinaryOp::Math(Math::Rem) => "__modulo",
        BinaryOp::Cmp(Cmp::Eq) => "__equal",
        BinaryOp::Cmp(Cmp::Ne) => "__unequal",
        BinaryOp::Cmp(Cmp::Lt) => "__less",
        BinaryOp::Cmp(Cmp::Le) => "__at_most",
        BinaryOp::Cmp(Cmp::Gt) => "__greater",
        BinaryOp::Cmp(Cmp::Ge) => "__at_least",
        BinaryOp::Assign => "__assign",
        BinaryOp::Update => "__update",
        BinaryOp::UpdateMath(Math::Add) => "__update_add",
        BinaryOp::UpdateMath(Math::Sub) => "__update_subtract",
        BinaryOp::UpdateMath(Math::Mul) => "__update_multiply",
        BinaryOp::UpdateMath(Math::Div) => "__update_divide",
        BinaryOp::UpdateMath(Math::Rem) => "__update_modulo",
        BinaryOp::UpdateAlt => "__update_default",
    })
}

fn is_literal(term: &Node<'_>) -> bool {
    matches!(term, Term::Str(_, parts) if !parts.iter().any(|it| matches!(it, StrPart::Term(_))))
}

/// An interpolation is the sum of its parts.
fn string<'s>(format: Option<&'s str>, parts: Vec<StrPart<&'s str, Node<'s>>>) -> Node<'s> {
    let parts = parts.into_iter().map(|part| match part {
        StrPart::Term(term) => {
            let format = Term::Call(format.unwrap_or("@text"), Vec::new());
            Term::BinOp(
                Box::new(rewrite(term)),
                BinaryOp::Pipe(None),
                Box::new(format),
            )
        }
        StrPart::Str(_) | StrPart::Char(_) => Term::Str(None, vec![part]),
    });
    let sum = parts.reduce(|left, right| Term::Call("__add", vec![left, right]));
    sum.unwrap_or_else(|| Term::Str(None, Vec::new()))
}

fn member<'s>((key, value): (Node<'s>, Option<Node<'s>>)) -> (Node<'s>, Option<Node<'s>>) {
    let key = rewrite(key);
    match value.map(rewrite) {
        Some(value) if !is_literal(&key) => (Term::Call("__key", vec![key]), Some(value)),
        value => (key, value),
    }
}

/// A key in a pattern is evaluated with the value that it indexes, so it can refuse an object in place of an array.
fn destructure(pattern: Pattern<&str>) -> Pattern<&str> {
    match pattern {
        Pattern::Var(_) => pattern,
        Pattern::Arr(items) => {
            let items = Pattern::Arr(items.into_iter().map(destructure).collect());
            Pattern::Obj(vec![(Term::Call("__all_items", Vec::new()), items)])
        }
        Pattern::Obj(members) => {
            let members = members.into_iter();
            Pattern::Obj(
                members
                    .map(|it| (rewrite(it.0), destructure(it.1)))
                    .collect(),
            )
        }
    }
}

/// The arguments of `reduce` or `foreach`.
fn fold<'s>(name: &str, mut arguments: Vec<Node<'s>>) -> Vec<Node<'s>> {
    let mut wrappers = ["__same", "__last"].as_slice();
    if name == "foreach" {
        wrappers = &["__start", "__step", "__emit"];
        arguments.extend((arguments.len() == 2).then_some(Term::Id));
    }
    for (argument, &wrapper) in arguments.iter_mut().zip(wrappers) {
        *argument = Term::Call(wrapper, vec![rewrite(take(argument))]);
    }
    arguments
}

/// `container` and one more part of a path.
fn step<'s>(container: Node<'s>, (part, option): (Part<Node<'s>>, Opt)) -> Node<'s> {
    let index = match part {
        Part::Index(index) if !is_literal(&index) => rewrite(index),
        Part::Range(from, to) if from.is_some() || to.is_some() => {
            let bounds =
                [from, to].map(|it| it.map_or_else(|| Term::Call("null", vec![]), rewrite));
            Term::Call("__slice", bounds.into())
        }
        Part::Index(_) | Part::Range(..) => {
            return Term::Path(Box::new(container), Path(vec![(part, option)]));
        }
    };
    let name = match option {
        Opt::Essential => "__index",
        Opt::Optional => "__try_index",
    };
    Term::Call(name, vec![container, index])
}
