-- Pairs of parts whose prices are close. The index takes the distance as two bounds.
select count(*) from part a join supplier b on abs(a.p_retailprice - b.s_acctbal) < 0.02
