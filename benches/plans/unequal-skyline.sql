select p_partkey from part a
where p_brand = 'Brand#23'
    and not exists (select 1 from part b where b.p_retailprice < a.p_retailprice and b.p_size > a.p_size)
